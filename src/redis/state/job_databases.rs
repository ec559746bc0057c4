//! The databases without a role in which job workers have sent blocking pops (protocol §30).
//!
//! In a cluster of one site, a worker needs no queue database. It still exits at an error that
//! Redis never sends, so its database's connections must close in an outage, as a queue's do. A
//! worker has several connections, so the nodes share this set.

use std::sync::atomic::{AtomicU16, Ordering};

use crate::core::wire::relay::{RelayFrame, WaiterMessage};
use crate::metrics::Metrics;
use crate::redis::keyspace::names::Database;
use crate::service::site::{RelayChannel, SiteHandle};

/// Two sets of databases that only grow, with one bit for each.
#[derive(Debug, Default)]
pub(crate) struct JobDatabases {
    with_workers: AtomicU16,
    /// The databases in which this node has accepted a pop that a second site would forbid.
    with_pops: AtomicU16,
}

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

    /// Shows a pop of an ordinary key in the metrics, where `causet region add` looks for it.
    pub(crate) fn record_pop(&self, database: Database, metrics: &Metrics) {
        let bit = 1 << database.number();
        if self.with_pops.fetch_or(bit, Ordering::Relaxed) & bit == 0 {
            let label = [database.number().to_string()];
            metrics
                .redis_popped_database
                .with_label_values(&label)
                .set(1);
        }
    }

    /// Adds the databases of a peer's message.
    pub(crate) fn merge(&self, bits: u16) {
        self.with_workers.fetch_or(bits, Ordering::SeqCst);
    }

    pub(crate) fn share(&self, peer: &RelayChannel) {
        if !self.is_empty() {
            let message = WaiterMessage::JobDatabases(self.bits());
            peer.post(RelayFrame::Waiter(message.into()), None);
        }
    }

    fn bits(&self) -> u16 {
        self.with_workers.load(Ordering::SeqCst)
    }
}
