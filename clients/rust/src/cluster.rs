//! The nodes of a cluster, with the connection pools and failure records that sessions share.

use std::sync::{Mutex, MutexGuard};

use tokio::time::Instant;

use crate::Error;
use crate::connection::{Connection, Failure, FailureKind, Request};
use crate::nodes::{Address, NodeSelector};
use crate::response::RawResponse;

/// The most idle connections kept per node; further ones are closed.
const IDLE_MAX: usize = 32;

#[derive(Debug)]
pub(crate) struct Cluster {
    nodes: Vec<Node>,
    selector: Mutex<NodeSelector>,
}

#[derive(Debug)]
struct Node {
    address: Address,
    idle: Mutex<Vec<Connection>>,
}

impl Cluster {
    pub(crate) fn new<N: AsRef<str>>(nodes: impl IntoIterator<Item = N>) -> Result<Self, Error> {
        let node = |text: N| {
            let address = text.as_ref().parse()?;
            let idle = Mutex::default();
            Ok(Node { address, idle })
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

    /// Sends a request to a node and waits for the response until `deadline`. Reuses an idle
    /// connection unless `new_connection` is set.
    pub(crate) async fn send(
        &self,
        node: usize,
        request: Request,
        new_connection: bool,
        deadline: Instant,
    ) -> Result<RawResponse, Failure> {
        let Node { address, idle } = &self.nodes[node];
        let pooled = if new_connection {
            None
        } else {
            lock(idle).pop()
        };
        let was_pooled = pooled.is_some();
        let mut connection = match pooled {
            Some(pooled) => pooled,
            None => Connection::open(address.as_str(), deadline).await?,
        };
        let result = connection.send(request, deadline).await;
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
