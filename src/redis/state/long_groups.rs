//! Remembers the clients whose last group was long, so that their next one waits out the cooldown
//! (protocol §29).

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::client::ClientState;
use crate::core::Millis;

/// Beyond this number, a client is forgotten, and its next group does not wait.
const CLIENTS_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(crate) struct LongGroups {
    /// The address and the ID identify a client of any node.
    clients: Mutex<BTreeSet<(SocketAddr, u64)>>,
    /// The end of the latest long group; zero if there was none.
    ended_at: AtomicU64,
    /// The groups that wait for a cooldown queue here, so that they run in the order of their
    /// arrival.
    pub(crate) queue: tokio::sync::Mutex<()>,
}

impl LongGroups {
    /// Records whether a client's latest group has made its span long.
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

    /// Records the end of a long group, here or at an owner of its keys.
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
