//! The nodes of a cluster, with the connection pools and failure records that sessions share.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;

use crate::Error;
use crate::connection::{Connection, Failure, FailureKind, Request};
use crate::dialer::Dialer;
use crate::nodes::{Address, NodeSelector};
use crate::response::RawResponse;

/// The most idle connections kept per node; further ones are closed.
const IDLE_MAX: usize = 32;

/// The time limits of one attempt.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// Connecting may take this long, and so may the exchange that follows. The limits are separate
    /// so that a slow lookup or a distant node leaves a sent write the full time for its response.
    pub(crate) step: Duration,
    /// The deadline of the whole call.
    pub(crate) deadline: Instant,
}

impl Limits {
    fn step_deadline(self) -> Instant {
        self.deadline.min(Instant::now() + self.step)
    }
}

#[derive(Debug)]
pub(crate) struct Cluster {
    nodes: Vec<Node>,
    selector: Mutex<NodeSelector>,
}

#[derive(Debug)]
struct Node {
    address: Address,
    dialer: Dialer,
    idle: Mutex<Vec<Connection>>,
}

impl Cluster {
    pub(crate) fn new<N: AsRef<str>>(nodes: impl IntoIterator<Item = N>) -> Result<Self, Error> {
        let node = |text: N| {
            let address: Address = text.as_ref().parse()?;
            Ok(Node {
                dialer: Dialer::new(address.as_str()),
                address,
                idle: Mutex::default(),
            })
        };
        let nodes: Vec<Node> = nodes.into_iter().map(node).collect::<Result<_, Error>>()?;
        if nodes.is_empty() {
            return Err(Error::Input("no node was given".to_owned()));
        }
        let selector = Mutex::new(NodeSelector::new(nodes.len()));
        Ok(Self { nodes, selector })
    }

    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn address(&self, node: usize) -> &Address {
        &self.nodes[node].address
    }

    /// Returns the node to try next and the earliest time to try it.
    pub(crate) fn next(&self) -> (usize, Instant) {
        lock(&self.selector).next(Instant::now())
    }

    /// Records that the node completed a request.
    pub(crate) fn responded(&self, node: usize) {
        lock(&self.selector).responded(node);
    }

    /// Records that the node failed a request, so that other nodes are preferred for a while.
    pub(crate) fn failed(&self, node: usize) {
        lock(&self.selector).failed(node, Instant::now());
    }

    /// Sends a request to a node and waits for the response within `limits`. Reuses an idle
    /// connection unless `new_connection` is set.
    pub(crate) async fn send(
        &self,
        node: usize,
        request: Request,
        new_connection: bool,
        limits: Limits,
    ) -> Result<RawResponse, Failure> {
        let Node { dialer, idle, .. } = &self.nodes[node];
        let pooled = if new_connection {
            None
        } else {
            lock(idle).pop()
        };
        let was_pooled = pooled.is_some();
        let mut connection = match pooled {
            Some(pooled) => pooled,
            None => Connection::open(dialer, limits.step_deadline()).await?,
        };
        let result = connection.send(request, limits.step_deadline()).await;
        let mut idle = lock(idle);
        match result {
            Ok(_) if idle.len() < IDLE_MAX => idle.push(connection),
            Ok(_) => {}
            Err(_) => idle.clear(),
        }
        result.map_err(|failure| match failure.kind {
            FailureKind::Broken if was_pooled => Failure {
                kind: FailureKind::Idle,
                ..failure
            },
            _ => failure,
        })
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code panics while holding the lock")
}
