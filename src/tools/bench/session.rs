//! One client: a connection to one node, and the causal metadata of its last response.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use fixedbitset::FixedBitSet;
use tokio::time::{Instant, sleep};

use super::api::{Requests, Search, Sender, metadata_of};
use super::connection::{BenchConnection, REQUEST_TIMEOUT};
use super::error::BenchError;
use super::keys::Operation;
use super::settings::{Api, Settings};
use crate::tools::admin::{
    AdminError, Credentials, Denial, Endpoint, NodeConnections, RequestError, Response,
};

/// The pause after a request that got no response, and before a retry. Without the pause, the
/// sessions of a node that is down would spin.
pub(super) const FAILURE_PAUSE: Duration = Duration::from_millis(50);

/// A session rebuilds its headers this often, so that it picks up a new token if the token file
/// changes.
const HEADERS_LIFETIME: Duration = Duration::from_secs(1);

/// The state that the sessions of one node share.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) endpoint: Endpoint,
    /// The keys that may have been written through this node, and have not been deleted through
    /// this node.
    pub(super) written: RefCell<FixedBitSet>,
    /// The key number from which the clean-up searches for the next key to delete.
    deleting_from: Cell<usize>,
    connector: NodeConnections,
    credentials: Credentials,
}

impl Node {
    pub(super) fn new(endpoint: &Endpoint, credentials: &Credentials, keys: usize) -> Self {
        Self {
            endpoint: endpoint.clone(),
            written: RefCell::new(FixedBitSet::with_capacity(keys)),
            deleting_from: Cell::new(0),
            connector: NodeConnections::new(endpoint, credentials),
            credentials: credentials.clone(),
        }
    }

    /// Returns the number of the next written key that the clean-up must delete. Each key is
    /// returned only once.
    pub(super) fn next_to_delete(&self) -> Option<usize> {
        let written = self.written.borrow();
        let key = (self.deleting_from.get()..written.len()).find(|key| written.contains(*key));
        self.deleting_from
            .set(key.map_or(written.len(), |key| key + 1));
        key
    }

    fn headers(&self) -> String {
        let token = self.credentials.header();
        let token = token.map(|value| format!("Authorization: {value}\r\n"));
        format!("Host: {}\r\n{}", self.endpoint, token.unwrap_or_default())
    }
}

/// How the server has answered a request, unless it refused the credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reply {
    Served,
    /// Status 503: the server asks the client to try again.
    Refused,
    Rejected,
}

/// One client: a connection to one node, and the causal metadata of its last response.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) node: Rc<Node>,
    api: Api,
    requests: Rc<Requests>,
    connection: BenchConnection,
    request: Vec<u8>,
    headers: String,
    headers_expiry: Instant,
    /// The causal metadata for the next request, as JSON text. `None` if the session sends none.
    metadata: Option<String>,
}

impl Session {
    pub(super) fn new(node: &Rc<Node>, requests: &Rc<Requests>, settings: &Settings) -> Self {
        Self {
            node: Rc::clone(node),
            api: settings.api,
            requests: Rc::clone(requests),
            connection: BenchConnection::new(),
            request: Vec::new(),
            headers: node.headers(),
            headers_expiry: Instant::now(),
            metadata: settings.carries_metadata.then(|| "null".to_owned()),
        }
    }

    pub(super) async fn connect(&mut self) -> Result<(), BenchError> {
        let opened = self.connection.open(&self.node.connector).await;
        opened.map_err(|cause| self.error(cause))
    }

    /// Sends one request, and records in `self.node` whether the key needs to be cleaned up. If
    /// `batch` is `Some(n)`, the request is a batch of `n` consecutive keys, starting at `key`.
    pub(super) async fn send(
        &mut self,
        operation: Operation,
        key: usize,
        batch: Option<usize>,
        deadline: Instant,
    ) -> Result<Reply, RequestError> {
        if deadline >= self.headers_expiry {
            self.headers = self.node.headers();
            self.headers_expiry = deadline + HEADERS_LIFETIME;
        }
        let sender = Sender {
            headers: &self.headers,
            metadata: self.metadata.as_deref(),
        };
        let key_count = self.node.written.borrow().len();
        let keys = (key..key + batch.unwrap_or(1)).map(|key| key % key_count);
        match batch {
            Some(_) => {
                (self.requests).for_batch(&mut self.request, operation, keys.clone(), sender);
            }
            None => (self.requests).for_key(&mut self.request, operation, key, sender),
        }
        let result = self.exchange(deadline).await;
        let is_served = result == Ok(Reply::Served);
        if is_served
            && let Some(metadata) = &mut self.metadata
            && let Some(newer) = metadata_of(&self.connection.response().body)
        {
            newer.clone_into(metadata);
        }
        if operation.is_write() && self.may_have_written(&result) {
            self.node.written.borrow_mut().extend(keys);
        } else if operation == Operation::Delete && is_served {
            self.node.written.borrow_mut().remove(key);
        }
        result
    }

    /// Sends a request, and repeats it while the server responds with 503, for at most
    /// [`REQUEST_TIMEOUT`]. Any other failure is returned at once.
    pub(super) async fn insist(
        &mut self,
        operation: Operation,
        key: usize,
    ) -> Result<(), BenchError> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let result = self.send(operation, key, None, deadline).await;
            if self.conclude(result, deadline).await? {
                return Ok(());
            }
        }
    }

    /// Gives a key its initial value.
    pub(super) async fn fill(&mut self, key: usize) -> Result<(), BenchError> {
        for operation in self.requests.changes.fill() {
            self.insist(operation, key).await?;
        }
        Ok(())
    }

    /// Returns whether any key on the server starts with the benchmark's key prefix.
    pub(super) async fn finds_keys(&mut self) -> Result<bool, BenchError> {
        let mut cursor = None;
        let mut deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            self.requests
                .for_search(&mut self.request, cursor.as_deref(), &self.headers);
            let result = self.exchange(deadline).await;
            if !self.conclude(result, deadline).await? {
                continue;
            }
            match self.api.parse_search(&self.connection.response().body) {
                Some(Search::Continue(next)) if cursor.as_ref() != Some(&next) => {
                    cursor = Some(next);
                    deadline = Instant::now() + REQUEST_TIMEOUT;
                }
                Some(Search::Found) => return Ok(true),
                Some(Search::Empty) => return Ok(false),
                Some(Search::Continue(_)) | None => return Err(self.rejection()),
            }
        }
    }

    /// Returns the status of the last response.
    pub(super) fn status(&self) -> u16 {
        self.connection.response().status
    }

    /// Returns a copy of the last response, for use in an error message.
    pub(super) fn response(&self) -> Response {
        let body = String::from_utf8_lossy(&self.connection.response().body).into_owned();
        Response {
            status: self.status(),
            body,
        }
    }

    pub(super) fn error(&self, cause: RequestError) -> BenchError {
        AdminError::at(&self.node.endpoint, cause).into()
    }

    fn rejection(&self) -> BenchError {
        BenchError::Rejected {
            node: self.node.endpoint.clone(),
            summary: self.response().summary(),
        }
    }

    async fn exchange(&mut self, deadline: Instant) -> Result<Reply, RequestError> {
        self.connection
            .exchange(&self.node.connector, &self.request, deadline)
            .await?;
        match self.status() {
            status
                if self
                    .api
                    .is_success(status, &self.connection.response().body) =>
            {
                Ok(Reply::Served)
            }
            503 => Ok(Reply::Refused),
            _ => {
                match Denial::of_response(&self.response(), self.node.credentials.token_origin()) {
                    Some(denial) => Err(denial.into()),
                    None => Ok(Reply::Rejected),
                }
            }
        }
    }

    /// Returns true if the request was served. If the server responded with 503 and there is time
    /// for a retry, pauses and returns false. Fails otherwise.
    async fn conclude(
        &self,
        result: Result<Reply, RequestError>,
        deadline: Instant,
    ) -> Result<bool, BenchError> {
        let has_time = Instant::now() + 2 * FAILURE_PAUSE < deadline;
        match result {
            Ok(Reply::Served) => Ok(true),
            Ok(Reply::Refused) if has_time => {
                sleep(FAILURE_PAUSE).await;
                Ok(false)
            }
            Ok(_) => Err(self.rejection()),
            Err(cause) => Err(self.error(cause)),
        }
    }

    /// False if `result` shows that the write was certainly not applied (contract §2, "Errors").
    fn may_have_written(&self, result: &Result<Reply, RequestError>) -> bool {
        match result {
            Ok(Reply::Served) => true,
            Ok(Reply::Refused) => !self.connection.response().has_retry_after,
            Ok(Reply::Rejected) => matches!(self.status(), 200 | 500 | 502 | 504),
            Err(error) => error.may_have_taken_effect(),
        }
    }
}
