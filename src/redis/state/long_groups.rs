//! Remembers the clients whose last transaction or script ran long. Such a client's next
//! transaction or script must wait for the *cooldown*, in which the delayed writes of other clients
//! catch up (protocol §29).

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::client::ClientState;
use crate::core::Millis;

/// The most clients that are remembered as having run a long transaction or script. A client that
/// is forgotten skips the cooldown before its next transaction or script.
const CLIENTS_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(crate) struct LongGroups {
    /// The clients whose latest transaction or script was long. An address and a client ID together
    /// identify a client of any node.
    clients: Mutex<BTreeSet<(SocketAddr, u64)>>,
    /// The Redis port's uptime in milliseconds at which the latest long transaction or script
    /// ended; zero if there was none.
    ended_at: AtomicU64,
    /// Transactions and scripts that wait for a cooldown queue at this mutex, so that they run in
    /// the order of their arrival.
    pub(crate) queue: tokio::sync::Mutex<()>,
}

impl LongGroups {
    /// Records whether the latest transaction or script of `client` was long enough to hold up
    /// other writes.
    pub(crate) fn record_client(&self, client: &ClientState, was_long: bool) {
        let mut clients = self.clients();
        if !was_long {
            clients.remove(&(client.address, client.id));
            return;
        }
        if clients.len() == CLIENTS_MAX {
            clients.pop_first();
        }
        clients.insert((client.address, client.id));
    }

    /// Records that a long transaction or script has ended, here or on the node to which it was
    /// delegated.
    pub(crate) fn record_end(&self, now: Millis) {
        self.ended_at.store(now, Ordering::Relaxed);
    }

    pub(crate) fn was_long(&self, client: &ClientState) -> bool {
        self.clients().contains(&(client.address, client.id))
    }

    pub(crate) fn has_one_ended_after(&self, time: Millis) -> bool {
        self.ended_at.load(Ordering::Relaxed) > time
    }

    fn clients(&self) -> MutexGuard<'_, BTreeSet<(SocketAddr, u64)>> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
