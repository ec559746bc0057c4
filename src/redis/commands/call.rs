//! The arguments that a command's function gets, and the outcome that it returns.

use std::time::Duration;

use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::write::boxes::integer;
use crate::redis::resp::error::{CommandError, CommandResult, NOT_AN_INTEGER};
use crate::redis::resp::request::{Request, is_word};

/// The arguments of a command that has passed its checks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) name: &'static str,
    pub(crate) request: &'a Request,
    /// The command's keys in their stored form (with the database prefix), in the order of the
    /// arguments.
    pub(crate) keys: &'a [Key],
    /// For a DEL, the ascending indexes of the keys whose members the client has just read, as by
    /// SMEMBERS. The DEL removes only the known members of those keys (ADR 59).
    pub(crate) listed: &'a [usize],
    /// The fixed time that all commands of the enclosing transaction or script see, if there is
    /// one.
    pub(crate) as_of: Option<Timestamp>,
    /// False in a transaction or a script, where a wait would hold up other clients that use the
    /// same keys.
    pub(crate) may_wait: bool,
}

impl<'a> Call<'a> {
    pub(crate) fn key(self) -> &'a Key {
        &self.keys[0]
    }

    pub(crate) fn argument(self, index: usize) -> &'a [u8] {
        self.request.argument(index)
    }

    /// True if some argument after the key is the word PXAT. That argument is usually the option
    /// for an exact deadline, but could also be a value.
    pub(crate) fn has_exact_deadline(self) -> bool {
        self.request.arguments(2).any(|it| is_word(it, "PXAT"))
    }

    /// Parses a number that must be at least `least`. Any other argument fails with `error`.
    pub(crate) fn count(
        self,
        index: usize,
        least: usize,
        error: &'static str,
    ) -> CommandResult<usize> {
        let count = integer(self.argument(index)).and_then(|it| usize::try_from(it).ok());
        count
            .filter(|it| *it >= least)
            .ok_or(CommandError::invalid(error))
    }

    /// Returns the meaning of a keyword, if the argument exists and is one of `words`.
    pub(crate) fn choice<T: Copy>(self, index: usize, words: &[(&str, T)]) -> Option<T> {
        let argument = self.request.arguments(index).next()?;
        words
            .iter()
            .find(|it| is_word(argument, it.0))
            .map(|it| it.1)
    }

    pub(crate) fn integer(self, index: usize) -> CommandResult<i64> {
        integer(self.argument(index)).ok_or(NOT_AN_INTEGER)
    }
}

/// The way in which a command has succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Replied,

    /// The command has replied, and has added dependencies to this node's causal metadata. These
    /// dependencies must be forwarded to the node that runs the site's commands.
    AdoptedMetadata,
    /// The command is WAIT, and has no reply yet. The connection does the waiting and replies,
    /// because only the connection can tell whether the client has disconnected.
    AwaitsReplicas(ReplicaWait),
    /// A blocking command has found nothing, and has no reply yet. Only a client's own connection
    /// produces this outcome.
    Blocked,
    /// EXEC has replied, but has skipped the commands that followed a failed one.
    Stopped,
    /// The disk has failed during an EXEC. No further reply may be sent.
    Unconfirmed,
}

impl From<()> for Outcome {
    fn from((): ()) -> Self {
        Self::Replied
    }
}

/// A WAIT whose reply is outstanding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplicaWait {
    pub(crate) wanted: usize,
    pub(crate) limit: Duration,
}
