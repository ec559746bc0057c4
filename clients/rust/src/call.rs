//! The retry loop: tries one node after another until one serves the call or the deadline passes.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::attempt::{Attempt, Job};
use crate::cluster::Cluster;
use crate::context::CausalContext;
use crate::error::Error;
use crate::failures::Failures;
use crate::lock::lock;
use crate::patience::Limits;
use crate::report::Report;
use crate::request::{IfMissing, OperationKind};
use crate::route::Route;

/// The maximum number of concurrent calls per session; further calls wait.
const IN_FLIGHT_MAX: usize = 32;

/// No retry starts this close to the deadline. It would only leave the outcome of a write unknown.
const RETRY_MARGIN: Duration = Duration::from_millis(50);

/// The margin for asking a node again with a write that must not be applied twice.
const ONCE_MARGIN: Duration = Duration::from_millis(500);

/// Executes the operations of one session. Clones share the causal context.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    cluster: Arc<Cluster>,
    state: Arc<SharedState>,
    pub(crate) deadline: Duration,
    pub(crate) prefers_available: bool,
}

#[derive(Debug)]
struct SharedState {
    context: Mutex<CausalContext>,
    report: Mutex<Report>,
    permits: Semaphore,
}

impl Caller {
    /// Returns a caller with an empty causal context.
    pub(crate) fn new(cluster: Arc<Cluster>, deadline: Duration) -> Self {
        let state = Arc::new(SharedState {
            context: Mutex::default(),
            report: Mutex::default(),
            permits: Semaphore::new(IN_FLIGHT_MAX),
        });
        Self {
            cluster,
            state,
            deadline,
            prefers_available: false,
        }
    }

    /// Returns a caller with an empty causal context and the same nodes and options.
    pub(crate) fn another(&self) -> Self {
        Self {
            prefers_available: self.prefers_available,
            ..Self::new(Arc::clone(&self.cluster), self.deadline)
        }
    }

    /// True if a delete of this kind is forced unless the program has chosen otherwise.
    pub(crate) fn forces_by_default(&self, kind: OperationKind) -> bool {
        self.prefers_available && kind != OperationKind::ConditionalWrite
    }

    pub(crate) fn report(&self) -> Report {
        lock(&self.state.report).clone()
    }

    /// Makes the report name the fewer replicas of its own and of `earlier`, and returns it.
    pub(crate) fn report_fewest_replicas(&self, earlier: &Report) -> Report {
        let mut report = lock(&self.state.report);
        if (earlier.replicas).is_some_and(|count| report.replicas.is_none_or(|it| count < it)) {
            report.replicas = earlier.replicas;
            report.replicas_requested = earlier.replicas_requested;
        }
        report.clone()
    }

    pub(crate) fn context(&self) -> MutexGuard<'_, CausalContext> {
        lock(&self.state.context)
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Executes a job, with retries, within the deadline.
    pub(crate) async fn call<J: Job>(&self, job: &J) -> Result<J::Output, Error> {
        self.cluster.probe_silent_nodes();
        let cluster = &*self.cluster;
        let deadline = Instant::now() + self.deadline;
        let mut failures = Failures::new(
            cluster,
            job.kind(),
            self.prefers_available && job.may_waive(),
        );
        let Ok(_permit) = timeout_at(deadline, self.state.permits.acquire()).await else {
            return Err(failures.into_error());
        };
        let mut needed = self.context().clone();
        let mut routes = vec![Route::default(); cluster.len()];
        while let Some((node, not_before)) = cluster.next(|node| failures.is_next(node))
            && not_before + self.margin(job, &failures, node) < deadline
        {
            sleep_until(not_before).await;
            let mut attempt = Attempt {
                cluster,
                node,
                route: &mut routes[node],
                limits: Limits {
                    step: cluster.attempt_timeout
                        * timeout_factor(failures.timeouts(), cluster.len()),
                    deadline,
                    has_alternative: failures.has_untried_besides(node),
                },
                if_missing: failures.if_missing(),
                session: &self.state.context,
                report: &self.state.report,
                needed: &mut needed,
            };
            match job.run(&mut attempt).await {
                Ok(output) => {
                    failures.served_by(node);
                    return Ok(output);
                }
                Err(setback) => failures.record(node, setback, Instant::now() >= deadline)?,
            }
        }
        Err(failures.into_error())
    }

    /// Returns the time that must be left for an attempt at `node` to start.
    fn margin(&self, job: &impl Job, failures: &Failures, node: usize) -> Duration {
        if failures.has_tried(node) && !job.kind().is_repeatable() {
            (self.deadline / 4).clamp(RETRY_MARGIN, ONCE_MARGIN)
        } else if failures.has_tried_any() {
            RETRY_MARGIN
        } else {
            Duration::ZERO
        }
    }

    /// Makes one attempt at an optional job. A failure does not count against the node.
    pub(crate) async fn try_at<J: Job>(&self, node: usize, job: &J) -> Option<J::Output> {
        let mut needed = self.context().clone();
        let mut attempt = Attempt {
            cluster: &self.cluster,
            node,
            route: &mut Route::default(),
            limits: Limits {
                step: self.cluster.attempt_timeout,
                deadline: Instant::now() + self.deadline,
                has_alternative: true,
            },
            if_missing: IfMissing::Wait,
            session: &self.state.context,
            report: &self.state.report,
            needed: &mut needed,
        };
        job.run(&mut attempt).await.ok()
    }
}

/// Returns the factor of the next attempt's timeout, given the number of `timeouts` so far. With 3
/// nodes, it doubles after every third timeout, up to 256. This lets a call succeed when all nodes
/// are slow.
fn timeout_factor(timeouts: usize, nodes: usize) -> u32 {
    1 << (timeouts / nodes).min(8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_doubles_only_after_every_node_has_timed_out() {
        let factor = |timeouts| timeout_factor(timeouts, 3);
        assert_eq!([0, 2, 3, 5, 6].map(factor), [1, 1, 2, 2, 4]);
    }
}
