//! The exchange of calls and replies between a script's thread and its caller.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep, sleep};

use super::Script;
use super::admission::OverdueReporter;
use super::limits::Limit;
use super::reply::CallReply;

const OVERDUE_AFTER: Duration = Duration::from_secs(5);
/// A script is not overdue within this time of a reply: a slow command is not its fault.
const REPLY_GRACE: Duration = Duration::from_millis(500);

/// A request to run a script.
#[derive(Debug)]
pub(crate) struct Invocation {
    pub(crate) script: Arc<Script>,
    pub(crate) keys: Vec<Vec<u8>>,
    pub(crate) arguments: Vec<Vec<u8>>,
    /// The client's protocol, which the final reply uses.
    pub(crate) is_resp3: bool,
    pub(crate) only_compiles: bool,
}

/// What a script did next. Every event except `Call` is the last one.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ScriptEvent {
    /// The script waits for [`ScriptRun::reply`]. There is at least one argument.
    Call {
        arguments: Vec<Vec<u8>>,
        is_resp3: bool,
    },
    /// The client's whole reply, which may be an error. Empty if the script was only compiled.
    Done(Vec<u8>),
    /// The script does not compile. Nothing has run.
    Invalid(String),
    /// The named limit ended the script. Its earlier calls remain applied.
    Aborted(String),
    /// The thread does not respond. Earlier calls remain applied, and no more will follow.
    Overdue,
}

impl From<Limit> for ScriptEvent {
    fn from(limit: Limit) -> Self {
        Self::Aborted(limit.to_string())
    }
}

#[derive(Debug)]
struct Step {
    event: ScriptEvent,
    resume: Option<oneshot::Sender<(CallReply, Caller)>>,
}

/// The caller's end of a run. Dropping it ends the script.
#[derive(Debug)]
pub(crate) struct ScriptRun {
    /// `None` while a call is unanswered, and after the last event.
    step: Option<oneshot::Receiver<Step>>,
    resume: Option<oneshot::Sender<(CallReply, Caller)>>,
    timer: Pin<Box<Sleep>>,
    reporter: OverdueReporter,
}

impl ScriptRun {
    pub(super) fn new(reporter: OverdueReporter) -> (Self, Caller) {
        let (sender, receiver) = oneshot::channel();
        let run = Self {
            step: Some(receiver),
            resume: None,
            timer: Box::pin(sleep(OVERDUE_AFTER)),
            reporter,
        };
        (run, Caller(sender))
    }

    /// Waits for the script's next event. Cancelling the wait loses nothing.
    pub(crate) async fn next(&mut self) -> ScriptEvent {
        let Some(receiver) = &mut self.step else {
            return Limit::Abandoned.into();
        };
        let event = tokio::select! {
            biased;
            step = receiver => match step {
                Ok(step) => {
                    self.resume = step.resume;
                    step.event
                }
                Err(_) => Limit::Abandoned.into(),
            },
            () = &mut self.timer => {
                self.reporter.report();
                ScriptEvent::Overdue
            }
        };
        self.step = None;
        event
    }

    /// Answers the last call with its reply, which may be an error.
    pub(crate) fn reply(&mut self, reply: CallReply) {
        let Some(resume) = self.resume.take() else {
            return;
        };
        let earliest = Instant::now() + REPLY_GRACE;
        if self.timer.deadline() < earliest {
            self.timer.as_mut().reset(earliest);
        }
        let (sender, receiver) = oneshot::channel();
        self.step = Some(receiver);
        let _ = resume.send((reply, Caller(sender)));
    }
}

/// The thread's end of a run.
#[derive(Debug)]
pub(super) struct Caller(oneshot::Sender<Step>);

impl Caller {
    pub(super) fn is_gone(&self) -> bool {
        self.0.is_closed()
    }

    /// Blocks until the call is answered. Returns `None` if the run was dropped.
    pub(super) fn call(self, event: ScriptEvent) -> Option<(CallReply, Self)> {
        let (sender, receiver) = oneshot::channel();
        self.0
            .send(Step {
                event,
                resume: Some(sender),
            })
            .ok()?;
        receiver.blocking_recv().ok()
    }

    pub(super) fn finish(self, event: ScriptEvent) {
        let _ = self.0.send(Step {
            event,
            resume: None,
        });
    }
}
