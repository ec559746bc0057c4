//! Delays the graceful shutdown of a node with a Redis port until another owner of the shard has
//! this node's writes (protocol §27).
//!
//! Redis clients skip the writes of a node that is down. If the link to the next owner has a
//! backlog, an immediate stop would hide the site's own writes from its clients. Counters could
//! then repeat values, and jobs could run twice.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use super::handle::NodeHandle;
use super::site::SiteHandle;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::messages::causality::ClusterCondition;

/// An owner counts as nearly up to date if it gets this node's latest writes within this time plus
/// a round trip. After the stop, commands can then wait for the remaining writes without failing.
const LAG_MAX: Duration = Duration::from_secs(1);

/// After a partition has healed, the links come up within this time.
const REDIAL_TIME: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The stage of a graceful shutdown that waits for another owner of the shard to get this node's
/// writes.
#[derive(Debug)]
pub struct Succession {
    node: NodeHandle,
    site: SiteHandle,
    /// When the shutdown gives up waiting for a link to another owner. `None` once such a link has
    /// been seen, so that a short break of the link does not end the wait.
    redial_deadline: Cell<Option<Instant>>,
    deadline: Instant,
}

impl Succession {
    /// Creates the state for a shutdown whose waits all end at `deadline`. If no other owner has
    /// this node's writes by then, the shutdown has the same effect as a crash.
    pub(crate) fn new(node: NodeHandle, site: SiteHandle, deadline: Instant) -> Self {
        Self {
            node,
            site,
            redial_deadline: Cell::new(Some(Instant::now() + REDIAL_TIME)),
            deadline,
        }
    }

    /// Waits until the roster has a node that can take this one's place, if the site has such a
    /// node. This node keeps serving meanwhile.
    pub(crate) async fn await_replacement(&self) {
        let is_replaced = (self.site).until(|view, now| !view.homes.awaits_replacement(now));
        let _ = timeout_at(self.deadline, is_replaced).await;
    }

    /// Waits until another owner gets this node's writes within `LAG_MAX` plus a round trip. The
    /// node keeps serving meanwhile.
    pub(crate) async fn await_short_lag(&self) {
        let distance = self.node.topology().longest_distance();
        let lag_max = LAG_MAX + Duration::from_millis(distance.round_trip_ms());
        loop {
            let began_at = Instant::now();
            let written = self.site.read(|view, _| view.homes.health.last_written);
            if !self.await_writes(written).await || began_at.elapsed() <= lag_max {
                return;
            }
        }
    }

    /// Waits until another owner has all of this node's writes. The node must already have stopped
    /// accepting writes.
    pub(crate) async fn finish(&self) {
        if !self.await_writes(Timestamp::MAX).await && self.has_staying_peer() {
            log::warn!(
                "no other owner has this node's latest writes, so the stop counts as a crash: Redis \
                 clients miss them until the node returns with its directory"
            );
        }
    }

    /// Waits until another owner has this node's writes up to `time`. Returns false if the writes
    /// cannot be passed on. Also returns false if all linked peers are stopping too, so that
    /// passing the writes on is pointless.
    async fn await_writes(&self, time: Timestamp) -> bool {
        let passed_on = self
            .node
            .await_condition(ClusterCondition::WritesPassedOn(time));
        let is_futile = async {
            let mut log_at = Some(Instant::now() + LAG_MAX);
            loop {
                sleep(POLL_INTERVAL).await;
                let now = Instant::now();
                if self.has_other_owner() {
                    self.redial_deadline.set(None);
                }
                let is_cut_off = self.redial_deadline.get().is_some_and(|it| it <= now);
                if is_cut_off || !self.has_staying_peer() {
                    return;
                }
                if log_at.take_if(|it| *it <= now).is_some() {
                    log::info!("waiting until another owner has this node's writes");
                }
            }
        };
        tokio::select! {
            biased;
            result = timeout_at(self.deadline, passed_on) => result.is_ok_and(|it| it.is_ok()),
            () = is_futile => false,
        }
    }

    fn has_staying_peer(&self) -> bool {
        let peers = &self.site.view.get().homes.peers;
        peers.linked().any(|it| peers.stays(it.0))
    }

    fn has_other_owner(&self) -> bool {
        let topology = self.node.topology();
        let range = topology.map.range_of(Member::new(topology.own_address));
        let owners = range.and_then(|it| topology.members(it.shard()));
        let mut owners = owners.into_iter().flatten();
        owners.any(|it| it != topology.own_address && topology.is_reachable(it))
    }
}
