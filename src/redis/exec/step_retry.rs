//! Retries one step of a group (a transaction, script or multi-key write) that has had an effect.
//!
//! Such a group can neither start again nor roll back, so it must outlast a conflict or a shortage
//! of memory where it stands. Any other command returns to `dispatch`, which repeats it whole.
//!
//! Groups that lack memory could wait for each other's. One of them at a time therefore holds the
//! node's *overdraft*, which exempts it from the budgets until its reply has left.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::script::RUN_TIME_MAX;
use crate::core::redis::span::LONG_SPAN_US;
use crate::redis::commands::context::Context;
use crate::redis::resp::error::{CommandError, CommandResult};

/// A step is retried for this long while its key keeps changing.
const CONFLICT_TIME: Duration = Duration::from_secs(3);

/// The interval at which a step without memory tries again, and asks for the overdraft.
const ROOM_INTERVAL: Duration = Duration::from_millis(10);

/// After so long a wait for memory, the group leaves its span. An open span holds back the replies
/// of its other groups, and so the memory that this one waits for.
const SPAN_WAIT: Duration = Duration::from_micros(LONG_SPAN_US / 2);

/// The state between the attempts at one step.
#[derive(Debug, Default)]
pub(super) struct StepRetry {
    first_failure: Option<Instant>,
}

impl StepRetry {
    /// Waits until the next attempt. Returns `error` if it allows none, or if the time is up.
    pub(super) async fn wait(
        &mut self,
        context: &mut Context<'_>,
        error: CommandError,
    ) -> CommandResult {
        let waited = self
            .first_failure
            .get_or_insert_with(Instant::now)
            .elapsed();
        match error {
            CommandError::Changed if waited < CONFLICT_TIME => {}
            CommandError::NoRoom if context.out.take_overdraft() => {}
            CommandError::NoRoom if waited < RUN_TIME_MAX => {
                if let Some(group) = context
                    .caller
                    .group
                    .as_mut()
                    .filter(|_| waited >= SPAN_WAIT)
                {
                    group.leave_span();
                }
                sleep(ROOM_INTERVAL + waited / 8).await;
            }
            error => return Err(error),
        }
        Ok(())
    }
}
