//! The retry loop: tries one node after another until one responds or the deadline passes.

use std::time::Duration;

use hyper::{Method, StatusCode};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::cluster::Limits;
use crate::connection::FailureKind;
use crate::request::{Operation, OperationKind};
use crate::response::{Disposition, ResponseBody, classify};
use crate::{Error, Fate, Session, Version};

/// The initial timeout for connecting, and again for the response. `attempt_timeout` raises it
/// after repeated timeouts.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// The most metadata tokens that one request carries. A node accepts at most 96 headers.
const TOKENS_MAX: usize = 64;

/// The response that completed a call.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) version: Version,
    pub(crate) body: ResponseBody,
}

/// Executes an operation, with retries, within the session's deadline.
pub(crate) async fn call(session: &Session, operation: &Operation) -> Result<Reply, Error> {
    let deadline = Instant::now() + session.deadline();
    let mut attempts = Attempts::new(session, operation);
    let Ok(_permit) = timeout_at(deadline, session.acquire_permit()).await else {
        return Err(attempts.no_answer());
    };
    // The metadata of a response covers every token of its request, so dummy reads shrink the
    // context until it fits into one request.
    while session.context().len() > TOKENS_MAX {
        let merge = Operation::key(OperationKind::Read, Method::GET, "-")?;
        Attempts::new(session, &merge).run(deadline).await?;
    }
    attempts.run(deadline).await
}

/// The state of a call across its attempts.
#[derive(Debug)]
struct Attempts<'a> {
    session: &'a Session,
    operation: &'a Operation,
    /// Whether the write took effect in any of the failed attempts so far. Unused for a read.
    write: Fate,
    /// The latest error of each node, by index; `None` if the node has not failed in this call.
    last_errors: Vec<Option<String>>,
    /// The number of attempts that timed out.
    timeouts: usize,
}

impl<'a> Attempts<'a> {
    fn new(session: &'a Session, operation: &'a Operation) -> Self {
        Self {
            session,
            operation,
            write: Fate::DidNotHappen,
            last_errors: vec![None; session.cluster().len()],
            timeouts: 0,
        }
    }

    async fn run(&mut self, deadline: Instant) -> Result<Reply, Error> {
        loop {
            let (node, not_before) = self.session.cluster().next();
            if not_before >= deadline {
                return Err(self.no_answer());
            }
            sleep_until(not_before).await;
            if let Some(reply) = self.attempt(node, deadline).await? {
                return Ok(reply);
            }
            if self.operation.kind == OperationKind::ConditionalWrite
                && self.write > Fate::DidNotHappen
            {
                return Err(self.no_answer());
            }
        }
    }

    /// Sends the request to `node` once. Returns `None` if the attempt failed but another may
    /// succeed.
    async fn attempt(&mut self, node: usize, deadline: Instant) -> Result<Option<Reply>, Error> {
        let (session, cluster) = (self.session, self.session.cluster());
        let sent = session.context().first(TOKENS_MAX);
        let request = self.operation.request(cluster.address(node), &sent)?;
        // The node may be closing an idle connection right now, which would leave the outcome
        // unknown. A conditional write cannot be retried after that.
        let new_connection = self.operation.kind == OperationKind::ConditionalWrite;
        let step = attempt_timeout(self.timeouts, cluster.len());
        let limits = Limits { step, deadline };
        let response = match cluster.send(node, request, new_connection, limits).await {
            Ok(response) => response,
            Err(failure) => {
                self.timeouts += usize::from(failure.kind == FailureKind::Timeout);
                if failure.kind != FailureKind::Idle {
                    cluster.failed(node);
                }
                self.record_failure(node, failure.write, &failure.reason);
                return Ok(None);
            }
        };
        match classify(&response) {
            Disposition::Completed {
                status,
                metadata,
                body,
            } => {
                cluster.responded(node);
                session.context().update(&sent, &metadata);
                let version = Version::new(&metadata);
                Ok(Some(Reply {
                    status,
                    version,
                    body,
                }))
            }
            Disposition::Retry { write, reason } => {
                cluster.failed(node);
                self.record_failure(node, write, &reason);
                Ok(None)
            }
            Disposition::Refused { status, reason } => Err(Error::Refused {
                node: cluster.address(node).to_string(),
                status: status.as_u16(),
                reason,
                write: self.fate(),
            }),
        }
    }

    fn record_failure(&mut self, node: usize, write: Fate, reason: &str) {
        self.write = self.write.max(write);
        let address = self.session.cluster().address(node);
        self.last_errors[node] = Some(format!("{address}: {reason}"));
    }

    fn fate(&self) -> Option<Fate> {
        (self.operation.kind != OperationKind::Read).then_some(self.write)
    }

    fn no_answer(&self) -> Error {
        let mut said: Vec<String> = self.last_errors.iter().flatten().cloned().collect();
        if said.is_empty() {
            said.push("the deadline passed before any node was tried".to_owned());
        }
        Error::NoAnswer {
            write: self.fate(),
            said,
        }
    }
}

/// Returns the timeout of the next attempt, given the number of `timeouts` so far. With 3 nodes, it
/// doubles after every third timeout, up to 256 times its initial value. This gives a large value
/// time to cross a slow link.
fn attempt_timeout(timeouts: usize, nodes: usize) -> Duration {
    let rounds = (timeouts / nodes).min(8);
    ATTEMPT_TIMEOUT * (1 << rounds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_doubles_only_after_every_node_has_timed_out() {
        let seconds = |timeouts| attempt_timeout(timeouts, 3).as_secs();
        assert_eq!([0, 2, 3, 5, 6].map(seconds), [2, 2, 4, 4, 8]);
    }
}
