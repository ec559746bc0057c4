//! What outlives the process of a replica, so that a restart is no more than a short absence.
//!
//! A replica that saves says of itself only what it has saved: others let go what everybody has, and must not do so for the sake of what
//! this one could still lose. What it made or took after it last saved is to it, when it comes back, as if it had been cut off before.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{MergeMarks, Replica, ReplicaConfig};
use crate::core::Millis;
use crate::core::causality::clock::Watermark;
use crate::core::causality::range_state::RangeStates;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::ClusterState;
use crate::core::replication::stability::StabilityTracker;
use crate::core::wire::{ProgressReport, ServingStatus};

/// All that a replica has to know when it comes back, but for the values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaCheckpoint {
    /// Who it is.
    pub member: Member,
    /// Its latest life.
    pub generation: Generation,
    /// The last reading of its hybrid clock.
    pub hlc: Timestamp,
    /// What it had and had promised.
    pub report: Arc<ProgressReport>,
    /// Everybody had everything up to there.
    pub stable: Arc<Watermark>,
    /// The cluster as it knew it.
    pub cluster: Arc<ClusterState>,
    /// Its merge marks.
    pub merge_marks: MergeMarks,
}

impl Replica {
    /// One that comes back with what it knew, and begins a new life: no name is used twice, whatever it has not saved.
    pub fn resume(
        memory: &ReplicaCheckpoint,
        (own, generation): (Member, Generation),
        cluster: Arc<ClusterState>,
        rules: ReplicaConfig,
        now: Millis,
    ) -> Self {
        let mut replica = Self::new(own, generation, cluster, rules, now);
        let kept = replica.range_states.slots();
        let mut held = RangeStates::from(memory.report.range_states.clone());
        replica.range_states = RangeStates::default();
        replica.range_states.take_from(&mut held, &kept);
        replica.range_states.add_slots(&kept);
        replica.handoff_copies = held;
        // All who wait for it go by what it has promised, and it writes nothing below that. At a new address somebody has to hear of it first.
        replica.is_acknowledged = memory.member == own && replica.unbootstrapped_slots().is_empty();
        replica.hlc = memory.hlc;
        replica.closed_timestamp = memory.report.closed_timestamp;
        replica.stable = memory.stable.clone();
        replica.stability = StabilityTracker::resumed(Watermark::clone(&memory.stable));
        replica.merge_marks = memory.merge_marks;
        replica.persisted_report = Some(memory.report.clone());
        replica
    }

    /// From now on it says only what is saved.
    pub fn enable_persistence(&mut self) {
        let nothing = || {
            Arc::new(ProgressReport {
                status: ServingStatus::Starting,
                wall_ms: 0,
                closed_timestamp: Timestamp::ZERO,
                watermark: Watermark::default(),
                range_states: Vec::new(),
                ready: false,
            })
        };
        self.persisted_report.get_or_insert_with(nothing);
    }

    /// What is to be saved now, together with all that the store was told so far.
    pub fn checkpoint(&self, status: ServingStatus, wall_ms: u64) -> ReplicaCheckpoint {
        ReplicaCheckpoint {
            member: self.own,
            generation: self.generation,
            hlc: self.hlc,
            report: Arc::new(self.report(status, wall_ms)),
            stable: self.stable.clone(),
            cluster: self.cluster.clone(),
            merge_marks: self.merge_marks,
        }
    }

    /// Whether everybody has all that is here, so that nothing but time goes on.
    pub fn is_fully_stable(&self) -> bool {
        let mut held = self.held_states();
        held.all(|range_state| range_state.unstable_writes().next().is_none())
    }

    /// That is saved, and will not be lost with the power.
    pub fn mark_persisted(&mut self, report: Arc<ProgressReport>) {
        self.persisted_report = Some(report);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::causality::metadata::Metadata;
    use crate::core::causality::write::Content;
    use crate::core::id::{Key, ShardId};
    use crate::core::replication::replica::RequestScope;
    use crate::core::sharding::map::{MapOrigin, ShardMap};
    use crate::core::testing::{CONFIG, member, wall};

    fn alone(generation: Generation) -> Replica {
        let cluster = ClusterState::new(member(1), generation, &[], ShardMap::unsharded());
        let mut replica = Replica::new(member(1), generation, Arc::new(cluster), CONFIG, 0);
        replica.enable_persistence();
        assert_eq!(replica.next_repair(10), None);
        assert!(replica.is_bootstrapped());
        replica
    }

    fn write(replica: &mut Replica) -> Metadata {
        let key = Key::new("k").unwrap();
        let written = replica.write(key, Content::Tombstone, &Metadata::default(), 5);
        let mut metadata = Metadata::default();
        metadata.observe(&written.unwrap().0.version);
        metadata
    }

    #[test]
    fn a_replica_says_only_what_it_has_saved() {
        let mut replica = alone(Generation::new(1_000, 0));
        write(&mut replica);
        let said = |replica: &Replica| replica.heartbeat(ServingStatus::Serving, wall(20)).report;
        assert_eq!(said(&replica).range_states, []);
        let memory = replica.checkpoint(ServingStatus::Serving, 20);
        write(&mut replica);
        replica.mark_persisted(memory.report.clone());
        assert_eq!(said(&replica).range_states, memory.report.range_states);
    }

    #[test]
    fn who_gains_slots_is_not_ready_by_what_it_saved_before() {
        let (own, generation, members) =
            (member(1), Generation::new(1_000, 0), [member(2), member(3)]);
        let map = ShardMap::initial(members, 1).unwrap();
        let mut cluster = ClusterState::new(own, generation, &members, map.clone());
        let mut replica = Replica::new(own, generation, Arc::new(cluster.clone()), CONFIG, 0);
        replica.mark_persisted(replica.checkpoint(ServingStatus::Serving, 20).report);
        assert!(
            replica
                .heartbeat(ServingStatus::Serving, wall(20))
                .report
                .ready
        );
        let made = MapOrigin {
            author: own,
            wall_ms: 30,
        };
        cluster.merge_map(&map.with_member(own, ShardId(0), made).unwrap());
        replica.set_cluster(Arc::new(cluster), [own].into(), 30);
        assert!(
            !replica
                .heartbeat(ServingStatus::Serving, wall(30))
                .report
                .ready
        );
    }

    #[test]
    fn who_comes_back_has_what_it_had_and_uses_no_name_twice() {
        let generation = Generation::new(1_000, 0);
        let mut replica = alone(generation);
        let (seen, memory) = (
            write(&mut replica),
            replica.checkpoint(ServingStatus::Serving, 20),
        );
        let lost = write(&mut replica);
        // Its clock has been set back.
        let next = generation.successor(3, 0);
        let back = |own: Member| {
            let cluster = ClusterState::clone(&memory.cluster).resumed(own, next, &[]);
            Replica::resume(&memory, (own, next), Arc::new(cluster), CONFIG, 0)
        };
        let mut same = back(member(1));
        let key = Key::new("k").unwrap();
        assert!(same.is_bootstrapped() && same.admit(RequestScope::Key(&key), &seen).is_ok());
        assert!(
            same.admit(RequestScope::Key(&key), &lost).is_err(),
            "that was not saved"
        );
        let written = write(&mut same);
        let streams = |metadata: &Metadata| metadata.deps.clock.iter().next().unwrap().0;
        assert_ne!(streams(&written), streams(&lost));

        let mut moved = back(member(2));
        assert!(
            !moved.is_bootstrapped(),
            "others may have to hear of it first"
        );
        assert_eq!(moved.next_repair(10), None);
        assert!(moved.is_bootstrapped(), "there is nobody");
    }
}
