//! The maintenance that `Causality` does at every heartbeat, and the gauges that describe the
//! cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use actix::{Context, Handler};
use prometheus::IntGaugeVec;

use super::Causality;
use crate::core::gate::GateEvent;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::replica::Maintenance;
use crate::core::wire::ServingStatus;
use crate::messages::causality::TombstoneLimitCrossed;
use crate::messages::mailbox::Mail;
use crate::messages::store::{AdvanceFeeds, CollectGarbage, ComputeDigest, ReleaseSlots};
use crate::messages::view::{ForgetDownMembers, MapReady};
use crate::metrics::as_gauge;

impl Causality {
    /// Advances the watermarks. A member's watermark is the timestamp up to which this node expects
    /// no more writes from that member.
    ///
    /// Then starts any work that is now possible: collecting garbage, hashing the values for
    /// comparison with peers, dropping keys that have moved to new owners, and activating a shard
    /// map.
    pub(super) fn advance_watermarks(&mut self) {
        let wall = self.wall_time();
        let Maintenance {
            expire_upto,
            recent_writers,
            digest,
            has_merged,
            collect_upto,
            delete_retention,
            released_slots,
            handoff_copies,
            activate_map,
        } = self.replica.tick(self.now(), wall);
        let edges = &self.parts.edges;
        let is_serving = self.status() == ServingStatus::Serving;
        let uptime = self.now();
        let progress = self.replica.feed_progress(is_serving, wall, uptime);
        edges.advance_feeds.tell(AdvanceFeeds { progress, uptime });
        self.gc_horizon = self.gc_horizon.max(collect_upto);
        edges.collect_garbage.tell(CollectGarbage {
            expire_upto,
            recent_writers,
            gc_horizon: self.gc_horizon,
            delete_retention,
            is_held_back: self.replica.held_back_by().is_some(),
            owned_slots: self.replica.owned_slots(),
            stable_watermark: self.replica.stable().clone(),
            handoff_copies,
        });
        if let Some((scope, slots)) = digest {
            edges.compute_digest.tell(ComputeDigest { scope, slots });
        }
        if !released_slots.is_empty() {
            let slots = released_slots;
            edges.release_slots.tell(ReleaseSlots { slots });
        }
        if let Some(id) = activate_map {
            edges.map_ready.tell(MapReady { id });
        }
        self.report_merge(has_merged);
        self.report_differences();
        self.report_clock_overruled(wall);
        self.report_timestamps_ahead(wall);
        self.update_gc_gauges(wall.ms);
        self.update_lag_gauges(wall.ms);
        self.check_tombstone_limit();
        self.update_buffer_gauges();
        self.pass_to_gate(GateEvent::Tick);
        self.answer_waiters();
    }

    /// Updates two gauges about the collection of tombstones. One shows the age of the timestamp up
    /// to which tombstones may be collected. The other names the down member that blocks
    /// collection.
    fn update_gc_gauges(&mut self, wall_ms: u64) {
        let metrics = &self.parts.metrics;
        if self.gc_horizon > Timestamp::ZERO {
            let age_ms = wall_ms.saturating_sub(self.gc_horizon.ms());
            metrics.stable_age.set(as_gauge(age_ms / 1_000));
        }
        let blocker = self.replica.held_back_by().into_iter().collect();
        set_members(
            &metrics.held_back_by,
            &mut self.reported.gc_blocker,
            blocker,
        );
    }

    /// Updates the replication lag of the peers that get this node's writes, and drops the series
    /// of those that no longer do.
    fn update_lag_gauges(&mut self, wall_ms: u64) {
        let peers = self.shard_peers.iter().copied();
        let now = self.now();
        let lags_ms = (self.replica).measure_lags(peers.map(Member::new), wall_ms, now);
        let gauge = &self.parts.metrics.replication_lag;
        let series = &mut self.reported.lag_series;
        for former in series.iter().filter(|peer| !lags_ms.contains_key(peer)) {
            let _ = gauge.remove_label_values(&[&former.to_string()]);
        }
        for (peer, lag_ms) in &lags_ms {
            let seconds = Duration::from_millis(*lag_ms).as_secs_f64();
            gauge.with_label_values(&[&peer.to_string()]).set(seconds);
        }
        *series = lags_ms.into_keys().collect();
    }

    /// Asks `View` to stop waiting for a down member if two conditions hold: the store has reached
    /// its tombstone limit, and a down member blocks the collection of tombstones.
    fn check_tombstone_limit(&mut self) {
        let now = self.now();
        let is_blocked = self.tombstones_full && self.replica.held_back_by().is_some();
        let metrics = &self.parts.metrics;
        let edges = &self.parts.edges;
        metrics.tombstones_at_limit.set(i64::from(is_blocked));
        self.tombstones_blocked_since =
            is_blocked.then(|| self.tombstones_blocked_since.unwrap_or(now));
        if let Some(since) = self.tombstones_blocked_since {
            let over_limit_ms = now - since;
            edges
                .forget_down_members
                .tell(ForgetDownMembers { over_limit_ms });
        }
    }

    /// Updates the gauges that show since when each member has been down, and which are away.
    pub(super) fn update_down_gauges(&mut self) {
        let own = self.parts.own;
        let members = self.replica.member_progress().into_iter();
        let down = members.filter(|node| !node.up && !node.is_away && node.member != own);
        let down: BTreeSet<Member> = down.map(|node| node.member).collect();
        let gauge = &self.parts.metrics.missed_since;
        for no_longer_down in self.reported.down.difference(&down) {
            let _ = gauge.remove_label_values(&[&no_longer_down.to_string()]);
        }
        let now = as_gauge(self.parts.wall.now_ms() / 1_000);
        for newly_down in down.difference(&self.reported.down) {
            gauge.with_label_values(&[&newly_down.to_string()]).set(now);
        }
        self.reported.down = down;
        let away = self.replica.cluster().away_members().collect();
        set_members(
            &self.parts.metrics.away_member,
            &mut self.reported.away,
            away,
        );
    }

    /// Updates the gauges that show how far this node is with its copy, and logs each silent member
    /// for which the copy or a pending shard map begins to wait.
    pub(super) fn update_copy_gauges(&mut self) {
        let metrics = &self.parts.metrics;
        let replica = &self.replica;
        metrics
            .slots_assigned
            .set(as_gauge(replica.range_states().slots().len()));
        metrics
            .slots_uncopied
            .set(as_gauge(replica.unbootstrapped_slots().len()));
        let awaited = replica.awaited_members();
        for member in awaited.difference(&self.reported.awaited) {
            log::warn!(
                "a copy of keys waits for {member}, which is silent; start it, or forget it"
            );
        }
        set_members(&metrics.awaited_member, &mut self.reported.awaited, awaited);
    }

    /// Updates the gauges for the active shard map's number, its shard count, and this node's
    /// shard.
    pub(super) fn update_map_gauges(&self) {
        let map = self.replica.cluster().active_map();
        let metrics = &self.parts.metrics;
        metrics.map_epoch.set(as_gauge(map.id().epoch()));
        metrics.shards.set(i64::from(map.shard_count()));
        metrics.shard.reset();
        if let Some(shard) = self.replica.shard() {
            let gauge = metrics.shard.with_label_values(&[&shard.to_string()]);
            gauge.set(1);
        }
    }
}

/// Gives `gauge` one series for each of `members`. `shown` holds the members that have one.
fn set_members(gauge: &IntGaugeVec, shown: &mut BTreeSet<Member>, members: BTreeSet<Member>) {
    for former in shown.difference(&members) {
        let _ = gauge.remove_label_values(&[&former.to_string()]);
    }
    for new in members.difference(shown) {
        gauge.with_label_values(&[&new.to_string()]).set(1);
    }
    *shown = members;
}

impl Handler<Mail<TombstoneLimitCrossed>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<TombstoneLimitCrossed>, _: &mut Context<Self>) {
        self.tombstones_full = mail.open().full;
        if self.tombstones_full {
            log::warn!("the tombstones have reached tombstones-max or their share of the store");
        } else {
            log::info!("the tombstones are within their budget again");
        }
    }
}
