//! The invocation of a script, and the events of the script's run.

use std::sync::Arc;

use super::Script;
use super::limits::Limit;

/// A request to run a script.
#[derive(Debug)]
pub(crate) struct Invocation {
    pub(crate) script: Arc<Script>,
    pub(crate) keys: Vec<Vec<u8>>,
    pub(crate) arguments: Vec<Vec<u8>>,
    /// True if the client uses RESP 3. The script's final reply is encoded in the client's
    /// protocol.
    pub(crate) is_resp3: bool,
    pub(crate) only_compiles: bool,
}

/// An event of a running script. Every event except `Call` is the last one.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ScriptEvent {
    /// The script has called a command, and waits for [`ScriptRun::reply`]. `arguments` is never
    /// empty.
    Call {
        arguments: Vec<Vec<u8>>,
        is_resp3: bool,
    },
    /// The client's whole reply, which may be an error. Empty if the script was only compiled.
    Done(Vec<u8>),
    /// The script does not compile. Nothing has run.
    Invalid(String),
    /// The script has reached a limit, which the text names. Its earlier calls remain applied.
    Aborted(String),
    /// The script was stopped, because too many slow scripts are running. The stopped script has
    /// had no effect, and must wait for admission again.
    Displaced,
    /// The script's thread does not respond. Earlier calls remain applied, and no more will follow.
    Overdue,
}

impl From<Limit> for ScriptEvent {
    fn from(limit: Limit) -> Self {
        match limit {
            Limit::HeavyRuns => Self::Displaced,
            _ => Self::Aborted(limit.to_string()),
        }
    }
}
