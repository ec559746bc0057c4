//! The node's open connections, as CLIENT LIST shows them and CLIENT KILL ends them.
//!
//! A connection may run on any thread, so it publishes its facts here after each command.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task;

use futures::task::AtomicWaker;

use crate::redis::keyspace::names::Database;

#[derive(Debug, Default)]
pub(crate) struct ClientRegistry(Mutex<BTreeMap<u64, Arc<ListedClient>>>);

/// One open connection, as other connections see it.
#[derive(Debug)]
pub(crate) struct ListedClient {
    pub(crate) id: u64,
    pub(crate) address: SocketAddr,
    /// The time at which the connection was opened. Like all times here, it counts microseconds
    /// since the Redis port started.
    pub(crate) opened_us: u64,
    facts: Mutex<ClientFacts>,
    is_killed: AtomicBool,
    connection: AtomicWaker,
}

/// The state of a connection after its latest command.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClientFacts {
    /// The name from CLIENT SETNAME; empty if the client has set none.
    pub(crate) name: Vec<u8>,
    /// The name of the client's access token; empty if the client has no token.
    pub(crate) user: String,
    pub(crate) database: Database,
    /// The running or latest command; empty before the first.
    pub(crate) command: &'static str,
    pub(crate) active_us: u64,
    pub(crate) channels: usize,
    pub(crate) patterns: usize,
    /// The number of commands since MULTI; `None` outside a transaction.
    pub(crate) queued: Option<usize>,
    pub(crate) is_blocked: bool,
    pub(crate) is_resp3: bool,
    pub(crate) is_at_sentinel: bool,
}

impl ClientFacts {
    pub(crate) fn is_subscriber(&self) -> bool {
        self.channels + self.patterns > 0
    }

    /// Returns the user name that CLIENT LIST shows for the connection.
    pub(crate) fn user(&self) -> &str {
        match self.user.as_str() {
            "" => "default",
            name => name,
        }
    }
}

impl ClientRegistry {
    /// Lists a connection until the result is dropped.
    pub(crate) fn register(&self, id: u64, address: SocketAddr, now_us: u64) -> Registration<'_> {
        let client = Arc::new(ListedClient {
            id,
            address,
            opened_us: now_us,
            facts: Mutex::new(ClientFacts {
                active_us: now_us,
                ..ClientFacts::default()
            }),
            is_killed: AtomicBool::new(false),
            connection: AtomicWaker::new(),
        });
        self.lock().insert(id, client.clone());
        Registration {
            registry: self,
            client,
        }
    }

    /// Returns the connections, the oldest first.
    pub(crate) fn all(&self) -> Vec<Arc<ListedClient>> {
        self.lock().values().cloned().collect()
    }

    pub(crate) fn get(&self, id: u64) -> Option<Arc<ListedClient>> {
        self.lock().get(&id).cloned()
    }

    /// Makes a connection close. The connection's running command finishes, and no further command
    /// begins.
    pub(crate) fn kill(&self, client: &ListedClient) {
        self.lock().remove(&client.id);
        client.is_killed.store(true, Ordering::Release);
        client.connection.wake();
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<ListedClient>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ListedClient {
    pub(crate) fn facts(&self) -> MutexGuard<'_, ClientFacts> {
        self.facts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_killed(&self) -> bool {
        self.is_killed.load(Ordering::Acquire)
    }

    /// Like [`Self::is_killed`], and registers `task` to be woken by a later kill.
    pub(crate) fn poll_killed(&self, task: &task::Context<'_>) -> bool {
        self.connection.register(task.waker());
        self.is_killed()
    }
}

/// A connection's entry in the registry. Dropping it removes the entry.
#[derive(Debug)]
pub(crate) struct Registration<'a> {
    registry: &'a ClientRegistry,
    pub(crate) client: Arc<ListedClient>,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.registry.lock().remove(&self.client.id);
    }
}
