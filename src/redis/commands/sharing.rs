//! The ways in which consecutive commands of a pipeline can be batched into one request to the
//! store or to other nodes.

use super::call::Call;
use super::context::deletion;
use super::keys::expiry;
use super::ops::edits::EditCommand;
use super::ops::lifetime::TimeUnit;
use super::ops::queries::Query;
use super::ops::string_edit::StringStep;
use super::strings::{self, set};
use super::{increments, lists};
use crate::core::request::{ClientWrite, KeyOutcome, RedisType};
use crate::core::wire::forward::WriteReceipt;
use crate::core::write::element::ListEnd;
use crate::redis::resp::error::CommandResult;
use crate::redis::resp::output::Output;
use crate::service::ServiceError;

/// How a command takes part in a *run*, a batch of consecutive commands of a pipeline.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Sharing {
    /// The command replies with the value of its key, as GET does.
    Value,
    Query(fn(Call) -> CommandResult<Query>),
    Write(SingleWrite),
    /// The command shares one read and at most one write with its neighbours on the same key.
    OnString(fn(Call<'_>) -> CommandResult<StringStep<'_>>),
    /// The command publishes a message.
    Message,
}

/// A command that can run as a single write. It must have no condition such as NX.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SingleWrite {
    Set,
    SetFor(TimeUnit),
    Expire(TimeUnit),
    Delete,
    Edit(EditCommand),
    /// INCR or INCRBY if the sign is 1, and DECR or DECRBY if it is -1.
    Increment(i64),
    /// HINCRBY or ZINCRBY.
    IncrementPart(RedisType),
    Push(ListEnd),
}

impl SingleWrite {
    /// Returns the command's write, or `None` if the command has a condition or a bad argument.
    pub(crate) async fn to_write(self, call: Call<'_>, limit: usize) -> Option<ClientWrite> {
        match self {
            Self::Set if call.has_exact_deadline() => None,
            Self::Set => set::to_write(call, None, limit).await,
            Self::SetFor(unit) => set::to_write(call, Some(unit), limit).await,
            Self::Expire(unit) => expiry::to_write(call, unit),
            Self::Delete => Some(deletion(call.key())),
            Self::Edit(command) => command.to_write(call, limit),
            Self::Increment(sign) => {
                let amount = strings::amount_of(call, sign).ok()?;
                Some(strings::increment(call.key(), amount))
            }
            Self::IncrementPart(kind) => increments::to_write(call, kind, limit),
            Self::Push(end) => lists::to_write(call, end, limit),
        }
    }

    /// Replies to a write that has met no conflict and no rejection.
    pub(crate) fn reply(
        self,
        call: Call,
        receipt: &WriteReceipt,
        out: &mut Output,
    ) -> CommandResult {
        match (self, receipt.outcome) {
            (Self::Set | Self::SetFor(_) | Self::Edit(EditCommand::Hmset), _) => out.ok(),
            (Self::Increment(sign), outcome) => {
                let amount = strings::amount_of(call, sign)?;
                let count = strings::reported_count(outcome, amount, receipt.counter);
                out.integer(count.ok_or(ServiceError::ActorStopped)?);
            }
            (Self::IncrementPart(kind), KeyOutcome::Added(sum)) => {
                increments::reply(out, kind, sum)?;
            }
            (_, outcome) => out.integer(outcome.count()),
        }
        Ok(())
    }
}
