//! Decides whether the commands that follow a failed command in a pipeline are run or refused
//! (ADR 44).
//!
//! RESP does not mark pipelines. For the Redis port, a pipeline ends when every received byte
//! belongs to an answered request.

/// The state of a connection's present pipeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Pipeline {
    /// No command of the pipeline has been answered yet.
    #[default]
    New,
    Running,
    /// The pipeline's first command got `TRYAGAIN`. go-redis then sends the whole pipeline again,
    /// so the later writes are refused too. They would otherwise run twice.
    Repeatable,
    /// The client reads no reply before it has sent everything, and the budget is used up. All
    /// further commands are refused.
    Overflowed,
}

impl Pipeline {
    /// Records that a command has been answered.
    pub(crate) fn advance(&mut self) {
        if *self == Self::New {
            *self = Self::Running;
        }
    }

    /// True if the rest of the pipeline must be refused. The connection must then be sure that the
    /// pipeline has ended before running any further command.
    pub(crate) fn has_failed(self) -> bool {
        matches!(self, Self::Repeatable | Self::Overflowed)
    }
}
