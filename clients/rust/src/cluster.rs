//! The nodes of a cluster, with the connection pools and failure records that sessions share.

use std::sync::{Mutex, MutexGuard};

use tokio::time::Instant;

use crate::Error;
use crate::connection::{Connection, Failure, FailureKind, RawResponse, Request};
use crate::dialer::Dialer;
use crate::nodes::{Address, NodeSelector};
use crate::patience::Limits;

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
    dialer: Dialer,
    idle: Mutex<Vec<Connection>>,
    echoes: Mutex<Option<bool>>,
}

impl Cluster {
    pub(crate) fn new<N: AsRef<str>>(nodes: impl IntoIterator<Item = N>) -> Result<Self, Error> {
        let node = |text: N| {
            let address: Address = text.as_ref().parse()?;
            Ok(Node {
                dialer: Dialer::new(address.as_str()),
                address,
                idle: Mutex::default(),
                echoes: Mutex::default(),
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

    /// Returns the eligible node to try next and the earliest time to try it.
    pub(crate) fn next(&self, is_eligible: impl Fn(usize) -> bool) -> Option<(usize, Instant)> {
        lock(&self.selector).next(Instant::now(), is_eligible)
    }

    /// Returns whether the node echoed the latest `Causal-Metadata` header; `None` before the first.
    pub(crate) fn echoes(&self, node: usize) -> Option<bool> {
        *lock(&self.nodes[node].echoes)
    }

    pub(crate) fn set_echoes(&self, node: usize, echoes: bool) {
        *lock(&self.nodes[node].echoes) = Some(echoes);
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
            None => Connection::open(dialer, limits).await?,
        };
        let result = connection.send(request, limits).await;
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

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code panics while holding the lock")
}
