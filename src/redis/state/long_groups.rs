//! Remembers the clients whose last group was long, so that their next one waits out the cooldown
//! (protocol §29).

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::client::ClientState;
use crate::core::Millis;
use crate::core::span::LONG_SPAN_US;

/// Beyond this number, a client is forgotten, and its next group does not wait.
const CLIENTS_MAX: usize = 1_024;

/// A group that takes this long makes other writes wait.
pub(crate) const LONG_GROUP_MS: Millis = LONG_SPAN_US / 1_000;

#[derive(Debug, Default)]
pub(crate) struct LongGroups {
    /// The address and the ID identify a client of any node.
    clients: Mutex<BTreeSet<(SocketAddr, u64)>>,
    /// The end of the latest long group; zero if there was none.
    ended_at: AtomicU64,
    /// The groups that wait out a cooldown queue here, so that each gets its span in turn.
    pub(crate) queue: tokio::sync::Mutex<()>,
}

impl LongGroups {
    /// Records that a client's group has run for `duration_ms`, here or at an owner of its keys.
    pub(crate) fn record(&self, client: &ClientState, duration_ms: Millis, now: Millis) {
        let mut clients = self.clients();
        if duration_ms < LONG_GROUP_MS {
            clients.remove(&(client.address, client.id));
            return;
        }
        if clients.len() == CLIENTS_MAX {
            clients.pop_first();
        }
        clients.insert((client.address, client.id));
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
