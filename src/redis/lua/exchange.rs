//! The exchange of calls and replies between a script's thread and the task that has started the
//! script.

use std::pin::Pin;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep, sleep};

use super::ScriptEvent;
use super::admission::OverdueReporter;
use super::limits::{ELAPSED_MAX, Limit};
use super::reply::CallReply;

/// The seconds without an event after which a script's thread counts as unresponsive. This is well
/// beyond the script's time limit. The seconds are counted one by one, so a pause of the whole
/// process counts as only one.
const SILENT_SECONDS_MAX: u64 = ELAPSED_MAX.as_secs() + 5;
const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Step {
    event: ScriptEvent,
    resume: Option<oneshot::Sender<(CallReply, Caller)>>,
}

/// The caller's handle to a script that has moved to a thread of its own. Dropping the handle ends
/// the script.
#[derive(Debug)]
pub(super) struct MovedRun {
    /// Receives the script's next event. `None` while the script waits for a reply, and after its
    /// last event.
    step: Option<oneshot::Receiver<Step>>,
    resume: Option<oneshot::Sender<(CallReply, Caller)>>,
    timer: Pin<Box<Sleep>>,
    reporter: OverdueReporter,
}

impl MovedRun {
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
    pub(super) async fn next(&mut self) -> ScriptEvent {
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

    /// Gives the script the reply to its last call. The reply may be an error.
    pub(super) fn reply(&mut self, reply: CallReply) {
        let Some(resume) = self.resume.take() else {
            return;
        };

        let (sender, receiver) = oneshot::channel();
        self.step = Some(receiver);
        let _ = resume.send((reply, Caller(sender)));
    }
}

/// The channel through which a script's own thread sends its events to the task that started the
/// script.
#[derive(Debug)]
pub(super) struct Caller(oneshot::Sender<Step>);

impl Caller {
    pub(super) fn is_gone(&self) -> bool {
        self.0.is_closed()
    }

    /// Blocks until the call is answered. Returns `None` if the caller has dropped its handle to
    /// the script.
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
