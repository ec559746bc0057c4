//! A phase of random reads and writes: the warm-up, or the measurement.
//!
//! By default, each session sends its next request as soon as it has a response (closed loop). If
//! the user has set a request rate, a [`Schedule`] decides when each request is due (open loop),
//! and the session that has been idle longest sends the request.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until};

use super::connection::REQUEST_TIMEOUT;
use super::error::BenchError;
use super::keys::Workload;
use super::schedule::{Schedule, TIMER_LAG_MAX};
use super::session::{FAILURE_PAUSE, Reply, Session};
use super::settings::Settings;
use super::statistics::Statistics;
use crate::tools::admin::RequestError;

/// A request counts as failed if it still has no response this long after its phase has ended. The
/// phase thus ends on time even if a server is frozen.
const GRACE: Duration = Duration::from_secs(2);

/// The longest time until a phase notices that the run was stopped.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The state that all sessions share during the warm-up or the measurement.
#[derive(Debug)]
pub(super) struct Load {
    start: Instant,
    end: Instant,
    workload: RefCell<Workload>,
    batch: Option<usize>,
    /// The start times of the requests at a fixed rate. `None` in a closed loop, where each session
    /// sends as soon as it has a response.
    schedule: Option<RefCell<Schedule>>,
    /// Has one permit for each request that is due but not yet sent. The semaphore is closed when
    /// the phase ends.
    backlog: Semaphore,
    pub(super) statistics: RefCell<Statistics>,
}

impl Load {
    /// Starts a phase that lasts for `length`.
    pub(super) fn start(settings: &Settings, length: Duration) -> Self {
        let Settings {
            keys,
            distribution,
            read_percent,
            rate,
            ..
        } = *settings;
        let workload = Workload::new(keys, distribution, read_percent, rand::random());
        let start = Instant::now();
        Self {
            start,
            end: start + length,
            workload: RefCell::new(workload),
            batch: settings.batch,
            schedule: rate.map(|rate| RefCell::new(Schedule::new(rate, length))),
            backlog: Semaphore::new(0),
            statistics: RefCell::default(),
        }
    }

    /// Lets the sessions send each request when it is due. Ends the phase once its time is up or
    /// `is_stopped` is set.
    pub(super) async fn pace(&self, is_stopped: &Cell<bool>) {
        let mut now = Instant::now();
        loop {
            let next_due = self.release(now).unwrap_or(self.end);
            if now >= self.end || is_stopped.get() {
                break;
            }
            sleep_until(next_due.min(now + STOP_CHECK_INTERVAL)).await;
            now = Instant::now();
        }
        if self.schedule.is_some() {
            // This pause gives the sessions time to send the requests that became due at the last
            // timer tick. Otherwise these requests would count as unsent.
            sleep(TIMER_LAG_MAX).await;
        }
        self.backlog.close();
        let mut statistics = self.statistics.borrow_mut();
        statistics.elapsed = now.min(self.end) - self.start;
        statistics.unsent = self.schedule.as_ref().map_or(0, |it| it.borrow().backlog());
    }

    /// Sends requests through `session` until the phase ends. Fails only if the credentials are
    /// refused; other failures are counted in the statistics.
    pub(super) async fn drive(&self, session: &mut Session) -> Result<(), BenchError> {
        while let Some((start, now)) = self.next_start().await {
            let (operation, key) = self.workload.borrow_mut().choose();
            let deadline = (now + REQUEST_TIMEOUT).min(self.end + GRACE);
            let reply = match session.send(operation, key, self.batch, deadline).await {
                Ok(reply) => reply,
                Err(denial @ RequestError::Denied(_)) => return Err(session.error(denial)),
                Err(cause) => {
                    self.record_silence(session, cause);
                    sleep(FAILURE_PAUSE).await;
                    continue;
                }
            };
            let mut statistics = self.statistics.borrow_mut();
            statistics.record_status(session.status());
            match reply {
                Reply::Served => statistics.record_success(operation, start.elapsed()),
                Reply::Refused => statistics.refusals.record(start.elapsed()),
                Reply::Rejected => statistics.record_failure(session.response().summary()),
            }
        }
        Ok(())
    }

    /// Lets the sessions send the requests that are due at `now`, and returns when the next request
    /// is due.
    fn release(&self, now: Instant) -> Option<Instant> {
        let mut schedule = self.schedule.as_ref()?.borrow_mut();
        let released = usize::try_from(schedule.release(now - self.start)).unwrap_or(usize::MAX);
        let room = Semaphore::MAX_PERMITS - self.backlog.available_permits();
        self.backlog.add_permits(released.min(room));
        Some(self.start + schedule.next_due()?)
    }

    /// Waits for a request to send. Returns two times: the start of the request's measured latency,
    /// and the current time. Returns `None` once the phase has ended.
    async fn next_start(&self) -> Option<(Instant, Instant)> {
        let Some(schedule) = &self.schedule else {
            let now = Instant::now();
            return (now < self.end && !self.backlog.is_closed()).then_some((now, now));
        };
        self.backlog.acquire().await.ok()?.forget();
        Some((self.start + schedule.borrow_mut().take(), Instant::now()))
    }

    fn record_silence(&self, session: &Session, cause: RequestError) {
        let reason = match cause {
            // The message omits the error's time limit, because the end of the phase may have cut
            // the wait short.
            RequestError::TimedOut(_) | RequestError::ConnectTimedOut(_) => {
                format!("no response from {} in time", session.node.endpoint)
            }
            cause => session.error(cause).to_string(),
        };
        self.statistics.borrow_mut().record_failure(reason);
    }
}
