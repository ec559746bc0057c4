//! [`Session`], the entry point of the library.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use hyper::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::call::call;
use crate::cluster::Cluster;
use crate::context::CausalContext;
use crate::error::parse_value;
use crate::request::{Operation, OperationKind};
use crate::{Delete, Entry, Error, Keys, Put};

/// The maximum number of concurrent calls per session; further calls wait. Each concurrent call may
/// add a metadata token to the session's causal context, so this also limits the size of that
/// context.
const IN_FLIGHT_MAX: usize = 32;

const DEFAULT_DEADLINE: Duration = Duration::from_secs(10);

/// A client session that never reads a version older than one that it has already seen.
///
/// Clones share one causal context. For an independent session, such as for another user of a web
/// service, call [`Session::another`], which shares only the connections.
#[derive(Debug, Clone)]
pub struct Session {
    cluster: Arc<Cluster>,
    state: Arc<SharedState>,
    deadline: Duration,
}

#[derive(Debug)]
struct SharedState {
    context: Mutex<CausalContext>,
    permits: Semaphore,
}

impl SharedState {
    fn new(context: CausalContext) -> Arc<Self> {
        Arc::new(Self {
            context: Mutex::new(context),
            permits: Semaphore::new(IN_FLIGHT_MAX),
        })
    }
}

impl Session {
    /// Creates a session with an empty causal context, without connecting yet.
    ///
    /// Nodes are given as `http://HOST:PORT` or `HOST:PORT`. The first one that works is preferred.
    ///
    /// # Errors
    /// [`Error::Input`] if `nodes` is empty or an address is invalid.
    pub fn new<N: AsRef<str>>(nodes: impl IntoIterator<Item = N>) -> Result<Self, Error> {
        Ok(Self {
            cluster: Arc::new(Cluster::new(nodes)?),
            state: SharedState::new(CausalContext::default()),
            deadline: DEFAULT_DEADLINE,
        })
    }

    /// Sets the time limit of each call, retries included. The default is 10 s.
    #[must_use]
    pub fn with_deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Reads a key. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Any error except [`Error::Changed`].
    pub async fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<Entry<T>>, Error> {
        let reply = call(
            self,
            &Operation::key(OperationKind::Read, Method::GET, key)?,
        )
        .await?;
        let Some(value) = &reply.body.value else {
            return Ok(None);
        };
        Ok(Some(Entry {
            value: parse_value(key, value)?,
            expires_in: reply.body.expires_in(),
            version: reply.version,
        }))
    }

    /// Prepares a write. Awaiting it writes the key and returns the new
    /// [`Version`](crate::Version).
    ///
    /// The value can be of any type that serializes to JSON.
    pub fn put<T: Serialize + ?Sized>(&self, key: &str, value: &T) -> Put<'_> {
        Put::new(self, key, value)
    }

    /// Prepares a delete. Awaiting it deletes the key and returns whether the key existed.
    pub fn delete(&self, key: &str) -> Delete<'_> {
        Delete::new(self, key)
    }

    /// Returns a cursor over the keys that start with `prefix`, in sorted order. Pages are fetched
    /// on demand.
    pub fn list(&self, prefix: &str) -> Keys {
        Keys::new(self, prefix)
    }

    /// Adds the other session's current causal context to this one, so that later calls see
    /// everything that the other session has seen so far.
    pub fn merge(&self, other: &Self) {
        let context = other.context().clone();
        self.context().merge(context);
    }

    /// Returns the session's causal context as text. Another session can pass the text to
    /// [`Session::restore`] to see everything that this one has seen.
    pub fn save(&self) -> String {
        self.context().to_text()
    }

    /// Adds a saved causal context to this session's own.
    ///
    /// # Errors
    /// [`Error::Input`] if the text did not come from [`Session::save`]. The session is unchanged.
    pub fn restore(&self, saved: &str) -> Result<(), Error> {
        let context = CausalContext::from_text(saved)?;
        self.context().merge(context);
        Ok(())
    }

    /// Returns a session with an empty causal context and the same nodes, connections and deadline.
    #[must_use]
    pub fn another(&self) -> Self {
        Self {
            state: SharedState::new(CausalContext::default()),
            ..self.clone()
        }
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub(crate) fn deadline(&self) -> Duration {
        self.deadline
    }

    pub(crate) fn context(&self) -> MutexGuard<'_, CausalContext> {
        let context = self.state.context.lock();
        context.expect("no code panics while holding the lock")
    }

    /// Waits until the session may start another call.
    pub(crate) async fn acquire_permit(&self) -> SemaphorePermit<'_> {
        let permit = self.state.permits.acquire().await;
        permit.expect("the semaphore is never closed")
    }
}
