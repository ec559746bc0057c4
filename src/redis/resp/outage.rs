//! The failures that close a job queue's connection, instead of giving an error reply (protocol
//! §30).
//!
//! Job workers reconnect after a closed connection, but exit at an error that Redis never sends.

use super::error::CommandError;
use crate::core::request::ClientRefusal;
use crate::service::ServiceError;

/// The way in which a command has failed to reach its home, or a replica of its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outage {
    /// The command was sent but got no answer, so the command may have run.
    Unanswered,
    /// No node was available to run the command.
    NoHome,
    /// No replica of a key is serving, or none has the writes on which the command depends.
    NoOwner,
    /// An unreachable site serves the job queue, or may have taken it over.
    OutOfReach,
}

impl Outage {
    pub(crate) const ALL: [Self; 4] = [
        Self::Unanswered,
        Self::NoHome,
        Self::NoOwner,
        Self::OutOfReach,
    ];

    /// Returns the outage that `error` stands for, or `None` for any other error, such as an
    /// exceeded limit.
    pub(crate) fn of(error: &CommandError) -> Option<Self> {
        match error {
            CommandError::Unanswered | CommandError::Unconfirmed => Some(Self::Unanswered),
            CommandError::Service(error) if error.may_have_applied() => Some(Self::Unanswered),
            CommandError::Partial(cause) => Self::of(cause).map(|_| Self::Unanswered),
            CommandError::NoHome
            | CommandError::OldPeer(_)
            | CommandError::AtHome("TRYAGAIN", _) => Some(Self::NoHome),
            CommandError::Service(
                ServiceError::NoOwnerAvailable
                | ServiceError::Refused(
                    ClientRefusal::UnmetDependencies { .. }
                    | ClientRefusal::Starting
                    | ClientRefusal::Stopping
                    | ClientRefusal::Paused
                    | ClientRefusal::Moved
                    | ClientRefusal::DiskHung,
                ),
            ) => Some(Self::NoOwner),
            CommandError::QueueOutOfReach => Some(Self::OutOfReach),
            _ => None,
        }
    }

    /// Returns the outage's name in the metrics, and in responses between nodes.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Unanswered => "unanswered",
            Self::NoHome => "no_home",
            Self::NoOwner => "no_owner",
            Self::OutOfReach => "out_of_reach",
        }
    }

    /// Reverses [`Outage::label`]. An unknown label gives `Unanswered`, the safe assumption that
    /// the command may have run.
    pub(crate) fn of_label(label: &str) -> Self {
        let known = Self::ALL.into_iter().find(|it| it.label() == label);
        known.unwrap_or(Self::Unanswered)
    }

    /// Returns a description of the outage for the log.
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::Unanswered => "its command got no answer, and may have been applied",
            Self::NoHome => "no home has taken its command",
            Self::NoOwner => "no owner of its keys serves",
            Self::OutOfReach => "a site is out of reach; see `causet status`",
        }
    }
}
