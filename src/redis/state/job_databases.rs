//! The databases without a role in which job workers have sent blocking pops (protocol §30).
//!
//! In a cluster of one site, a worker needs no queue database. It still exits at an error that
//! Redis never sends, so its database's connections must close in an outage, as a queue's do. A
//! worker has several connections, so the nodes share this set.

use std::sync::atomic::{AtomicU16, Ordering};

use crate::core::wire::relay::{RelayFrame, WaiterMessage};
use crate::redis::keyspace::names::Database;
use crate::service::site::{RelayChannel, SiteHandle};

/// A set of databases that only grows, with one bit for each.
#[derive(Debug, Default)]
pub(crate) struct JobDatabases(AtomicU16);

impl JobDatabases {
    pub(crate) fn is_empty(&self) -> bool {
        self.bits() == 0
    }

    pub(crate) fn contains(&self, database: Database) -> bool {
        self.bits() & (1 << database.number()) != 0
    }

    /// Adds a database, and tells the peers if it is new.
    pub(crate) fn add(&self, database: Database, site: &SiteHandle) {
        if !self.contains(database) {
            self.merge(1 << database.number());
            let view = site.view.get();
            view.channels.values().for_each(|it| self.share(it));
        }
    }

    /// Adds the databases of a peer's message.
    pub(crate) fn merge(&self, bits: u16) {
        self.0.fetch_or(bits, Ordering::SeqCst);
    }

    pub(crate) fn share(&self, peer: &RelayChannel) {
        if !self.is_empty() {
            let message = WaiterMessage::JobDatabases(self.bits());
            peer.post(RelayFrame::Waiter(message.into()), None);
        }
    }

    fn bits(&self) -> u16 {
        self.0.load(Ordering::SeqCst)
    }
}
