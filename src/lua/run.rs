//! The exchange of calls and replies between a script's thread and its caller.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep, sleep};

use super::Script;
use super::admission::OverdueReporter;
use super::limits::{ELAPSED_MAX, Limit};
use super::reply::CallReply;

/// A thread is overdue once it has been silent for so many seconds, well beyond its time limit.
/// They are counted one by one, so a pause of the process is only one of them.
const SILENT_SECONDS_MAX: u64 = ELAPSED_MAX.as_secs() + 5;
const SECOND: Duration = Duration::from_secs(1);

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
    /// Too many slow scripts run. This one has had no effect, and must be admitted again.
    Displaced,
    /// The thread does not respond. Earlier calls remain applied, and no more will follow.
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
            timer: Box::pin(sleep(SECOND)),
            reporter,
        };
        (run, Caller(sender))
    }

    /// Waits for the script's next event. Cancelling the wait loses nothing.
    pub(crate) async fn next(&mut self) -> ScriptEvent {
        let Some(receiver) = &mut self.step else {
            return Limit::Abandoned.into();
        };
        let silence = async {
            for _ in 0..SILENT_SECONDS_MAX {
                self.timer.as_mut().await;
                self.timer.as_mut().reset(Instant::now() + SECOND);
            }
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
            () = silence => {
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
