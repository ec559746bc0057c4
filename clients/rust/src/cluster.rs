//! The nodes of a cluster, with the connection pools and failure records that sessions share.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::StatusCode;
use hyper::header::AUTHORIZATION;
use tokio::time::Instant;

use crate::Error;
use crate::access_token::TokenSource;
use crate::connection::{Connection, RawResponse, Request};
use crate::endpoint::Endpoint;
use crate::lock::lock;
use crate::nodes::{Address, NodeSelector};
use crate::overrides::Overrides;
use crate::patience::Limits;
use crate::request::{IfMissing, address};
use crate::request_failure::{Failure, FailureKind};
use crate::tls::TlsConnector;

/// The most idle connections kept per node; beyond it, the oldest is closed.
const IDLE_MAX: usize = 32;

/// The initial timeout for connecting, and again for the response. A call raises it after repeated
/// timeouts.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Cluster {
    nodes: Vec<Node>,
    selector: Mutex<NodeSelector>,
    access_token: Option<TokenSource>,
    pub(crate) attempt_timeout: Duration,
}

#[derive(Debug)]
struct Node {
    address: Address,
    endpoint: Endpoint,
    /// The idle connections, each with the time of its last response, oldest first.
    idle: Mutex<Vec<(Connection, Instant)>>,
    echoes: Mutex<Option<bool>>,
    /// True if the latest request got no response.
    is_silent: AtomicBool,
}

impl Cluster {
    pub(crate) fn new(
        mut addresses: Vec<Address>,
        access_token: Option<TokenSource>,
        ca_file: Option<&Path>,
        overrides: &Overrides,
    ) -> Result<Self, Error> {
        // A forgotten scheme must not send the token and the data in plaintext.
        if access_token.is_some() {
            addresses.iter_mut().for_each(Address::guard_token);
        }
        let mut plain = addresses.iter().filter(|it| !it.is_https);
        if let Some(bare) = ca_file.and(plain.find(|it| !it.has_scheme)) {
            let node = bare.as_str();
            return Err(Error::Input(format!(
                "a CA file was given, but {node} has no scheme; write https://{node}"
            )));
        }
        let uses_tls = addresses.iter().any(|address| address.is_https);
        let tls = uses_tls.then(|| TlsConnector::new(ca_file)).transpose()?;
        let node = |address: Address| Node {
            endpoint: Endpoint::new(address.as_str(), tls.clone().filter(|_| address.is_https))
                .on(overrides.network.clone()),
            address,
            idle: Mutex::default(),
            echoes: Mutex::default(),
            is_silent: AtomicBool::new(false),
        };
        let nodes: Vec<Node> = addresses.into_iter().map(node).collect();
        if nodes.is_empty() {
            return Err(Error::Input("no node was given".to_owned()));
        }
        let selector = Mutex::new(NodeSelector::new(nodes.len()));
        Ok(Self {
            nodes,
            selector,
            access_token,
            attempt_timeout: overrides.attempt_timeout.unwrap_or(ATTEMPT_TIMEOUT),
        })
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

    /// Returns whether the node echoed the latest `Causal-Metadata` header; `None` before the
    /// first.
    pub(crate) fn echoes(&self, node: usize) -> Option<bool> {
        *lock(&self.nodes[node].echoes)
    }

    pub(crate) fn set_echoes(&self, node: usize, echoes: bool) {
        *lock(&self.nodes[node].echoes) = Some(echoes);
    }

    /// True if the node has lately failed to respond.
    fn is_silent(&self, node: usize) -> bool {
        self.nodes[node].is_silent.load(Ordering::Relaxed)
            && lock(&self.selector).is_avoided(node, Instant::now())
    }

    pub(crate) fn silent_nodes(&self) -> Vec<bool> {
        (0..self.len()).map(|node| self.is_silent(node)).collect()
    }

    /// Probes in the background each silent node that has been avoided for long enough. Calls go on
    /// avoiding it until it responds.
    pub(crate) fn probe_silent_nodes(self: &Arc<Self>) {
        for (index, node) in self.nodes.iter().enumerate() {
            if node.is_silent.load(Ordering::Relaxed)
                && lock(&self.selector).avoid_again(index, Instant::now())
            {
                tokio::spawn(Arc::clone(self).probe(index));
            }
        }
    }

    async fn probe(self: Arc<Self>, node: usize) {
        let step = self.attempt_timeout;
        let limits = Limits {
            step,
            deadline: Instant::now() + 2 * step,
            has_alternative: false,
        };
        let mut request = Request::default();
        *request.uri_mut() = hyper::Uri::from_static("/health");
        address(&mut request, self.address(node), step, IfMissing::Refuse);
        let response = self.send_once(node, request, Duration::ZERO, limits).await;
        // A proxy may serve only the routes for keys, and refuse this one.
        if response.is_ok_and(|it| !it.status.is_server_error()) {
            self.set_silent(node, false);
            self.responded(node);
        }
    }

    pub(crate) fn set_silent(&self, node: usize, is_silent: bool) {
        (self.nodes[node].is_silent).store(is_silent, Ordering::Relaxed);
    }

    /// Records that the node completed a request.
    pub(crate) fn responded(&self, node: usize) {
        lock(&self.selector).responded(node);
    }

    /// Records that the node failed a request, so that other nodes are preferred for a while.
    pub(crate) fn failed(&self, node: usize) {
        lock(&self.selector).failed(node, Instant::now());
    }

    /// Sends a request to a node and waits for the response within `limits`. Reuses a connection
    /// that has been idle for less than `idle_limit`. After a 401, which has no effect, sends the
    /// request again if there is another access token to try.
    pub(crate) async fn send(
        &self,
        node: usize,
        request: Request,
        idle_limit: Duration,
        limits: Limits,
    ) -> Result<RawResponse, Failure> {
        let Some(source) = &self.access_token else {
            return self.send_once(node, request, idle_limit, limits).await;
        };
        let mut bearer = source.current();
        let mut rejected = Vec::new();
        loop {
            let mut request = request.clone();
            let headers = request.headers_mut();
            headers.insert(AUTHORIZATION, bearer.header_value());
            let response = self.send_once(node, request, idle_limit, limits).await?;
            if response.status != StatusCode::UNAUTHORIZED {
                // Other statuses may come from a proxy, or precede the node's check of the token.
                if matches!(response.status.as_u16(), 200 | 201 | 404 | 409) {
                    source.confirm(bearer);
                }
                return Ok(response);
            }
            rejected.push(bearer);
            match source.alternative(&rejected) {
                Some(alternative) => bearer = alternative,
                None => return Ok(response),
            }
        }
    }

    async fn send_once(
        &self,
        node: usize,
        request: Request,
        idle_limit: Duration,
        limits: Limits,
    ) -> Result<RawResponse, Failure> {
        let Node { endpoint, idle, .. } = &self.nodes[node];
        let pooled = lock(idle).pop_if(|(_, since)| since.elapsed() < idle_limit);
        let was_pooled = pooled.is_some();
        let mut connection = match pooled {
            Some((pooled, _)) => pooled,
            None => Connection::over(endpoint.connect(limits).await?).await?,
        };
        let result = connection.send(request, limits).await;
        if connection.is_streaming() {
            let stream = Some(Box::new(connection));
            return result.map(|response| RawResponse { stream, ..response });
        }
        let mut idle = lock(idle);
        match result {
            Ok(RawResponse {
                will_close: false, ..
            }) => {
                if idle.len() == IDLE_MAX {
                    idle.remove(0);
                }
                idle.push((connection, Instant::now()));
            }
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
