//! Handles the messages about garbage collection and lost data, and updates the gauges that
//! describe the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prometheus::IntGaugeVec;

use super::Causality;
use super::inputs::{ReplicaInput, ReplicaMessage};
use crate::core::Millis;
use crate::core::id::ShardId;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::replica::{ReplicaEvent, ShardLoss, TickReport};
use crate::messages::causality::{DismissLosses, TombstoneLimitCrossed};
use crate::messages::lifecycle::MemoryMeasured;
use crate::metrics::as_gauge;

impl Causality {
    pub(super) fn report_tick(&mut self, tick: TickReport) {
        self.report_merge(tick.has_merged);
        self.report_differences();
        self.report_clock_overruled(tick.wall);
        self.report_timestamps_ahead(tick.timestamps_ahead_ms);
        let lag = Duration::from_millis(tick.clock_lag_ms);
        self.parts.metrics.clock_lag.set(lag.as_secs_f64());
        self.update_gc_gauges(&tick);
        self.update_lag_gauges(tick.lags_ms);
        self.report_data_losses(tick.data_losses);
        self.update_buffer_gauges();
    }

    /// Logs each new loss of data. Also updates the gauge that shows, for each shard, how long ago
    /// the shard lost data.
    fn report_data_losses(&mut self, losses: BTreeMap<ShardId, ShardLoss>) {
        let gauge = &self.parts.metrics.data_loss_age;
        let known = &self.reported.data_losses;
        for shard in known.keys().filter(|it| !losses.contains_key(it)) {
            let _ = gauge.remove_label_values(&[&shard.to_string()]);
        }
        for (shard, loss) in &losses {
            let age_s = loss.age_ms / 1_000;
            gauge
                .with_label_values(&[&shard.to_string()])
                .set(as_gauge(age_s));
            if known.get(shard).and_then(|it| it.found_at) < loss.found_at {
                log::warn!(
                    "shard {shard} has just lost data: the nodes with its only copies started \
                     without them, or were forgotten"
                );
            }
        }
        self.reported.data_losses = losses;
    }

    /// Updates the gauges for garbage collection: whether the tombstones are at their limit, the
    /// age of the GC horizon, and which down member blocks the collection.
    fn update_gc_gauges(&mut self, tick: &TickReport) {
        let metrics = &self.parts.metrics;
        metrics
            .tombstones_at_limit
            .set(i64::from(tick.is_at_tombstone_limit));
        if tick.gc_horizon > Timestamp::ZERO {
            let age_ms = tick.wall.ms.saturating_sub(tick.gc_horizon.ms());
            metrics.stable_age.set(as_gauge(age_ms / 1_000));
        }
        let blocker = tick.held_back_by.into_iter().collect();
        set_members(
            &metrics.held_back_by,
            &mut self.reported.gc_blocker,
            blocker,
        );
    }

    /// Updates the replication lag gauge for each peer that gets this node's writes. Removes the
    /// time series of all other peers.
    fn update_lag_gauges(&mut self, lags_ms: BTreeMap<Member, Millis>) {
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

    /// Updates the gauges that show since when each member has been down, and which members are
    /// away (down for so long that the cluster has stopped waiting for them).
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

    /// Updates the gauges that show how many slots this node has been assigned but has yet to copy.
    /// Logs a warning when the copying, or a pending shard map, begins to wait for an unresponsive
    /// member.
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

/// Makes `gauge` show exactly one time series for each of `members`. `shown` tracks the members
/// that currently have a series, and is updated to match.
fn set_members(gauge: &IntGaugeVec, shown: &mut BTreeSet<Member>, members: BTreeSet<Member>) {
    for former in shown.difference(&members) {
        let _ = gauge.remove_label_values(&[&former.to_string()]);
    }
    for new in members.difference(shown) {
        gauge.with_label_values(&[&new.to_string()]).set(1);
    }
    *shown = members;
}

impl ReplicaMessage for TombstoneLimitCrossed {
    fn into_input(self, _: &mut Causality) -> ReplicaInput {
        if self.full {
            log::warn!("the tombstones have reached tombstones-max or their share of the store");
        } else {
            log::info!("the tombstones are within their budget again");
        }
        ReplicaInput::of(ReplicaEvent::TombstonesFull(self.full))
    }
}

impl ReplicaMessage for DismissLosses {
    fn into_input(self, causality: &mut Causality) -> ReplicaInput {
        for shard in causality.reported.data_losses.keys() {
            log::info!("an operator has dismissed the report of lost data in shard {shard}");
        }
        ReplicaInput::deferred(|causality| {
            causality.report_data_losses(BTreeMap::new());
            // `Store` answers the operator after its next checkpoint. The `LossesDismissed` event
            // makes the replica request that checkpoint.
            causality.parts.edges.dismiss_losses.tell(self);
            ReplicaEvent::LossesDismissed
        })
    }
}

impl ReplicaMessage for MemoryMeasured {
    fn into_input(self, _: &mut Causality) -> ReplicaInput {
        ReplicaInput::of(ReplicaEvent::MemoryMeasured(self.0.pressure))
    }
}
