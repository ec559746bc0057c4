//! Judges what the cluster says about itself against its true state.
//!
//! An answer takes time, so each check compares a census from before the request with one from
//! after the answer. It leaves out the writes that lost a copy to a fault in between.

use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::WriteId;
use causet::core::id::{Address, Key};
use causet::core::sharding::map::ShardMap;

use super::super::census::Census;
use super::super::clock::EPOCH_MS;
use super::super::ledger::RecordedWrite;
use super::super::plan::DiskState;
use super::size_bound::SizeBound;
use super::{Claim, Run};

/// A node must have noticed a hung disk after this time: 10 s, and one more for its timers.
const HUNG_DISK_MS: u64 = 11_000;
/// A node learns of more room by its next save or tick, which may take this long.
const ROOM_DELAY_MS: u64 = 2_000;
/// An expired value must have been freed this long after the slowest clock passed its deadline.
const EXPIRY_DELAY_MS: u64 = 10_000;

impl Run {
    pub(super) async fn judge_claim(&mut self, claim: Claim) {
        match claim {
            Claim::MemberAdded => self.count("members added"),
            Claim::Replicated { write, replicas } => {
                let error = self.missing_replicas(write, replicas).await;
                self.verdict("write concerns answered", "too few replicas", error);
            }
            Claim::StoreFull { key, map, sent_ms } => {
                // An owner may have started since the last periodic observation.
                self.room.observe(&self.cluster, self.now_ms());
                let error = self.unused_room(&key, map, sent_ms);
                self.verdict("refusals for lack of room", "refused despite room", error);
            }
            Claim::Resharded { before, old, new } => {
                let error = self.unmoved_write(&before, &old, &new).await;
                self.verdict("reshards completed", "resharded without the data", error);
            }
            Claim::CaughtUp { before, node } => {
                let error = self.uncopied_write(&before, node).await;
                self.verdict("new disks caught up", "caught up without the data", error);
            }
            Claim::Well {
                before,
                members,
                next_disk,
            } => {
                let error = self.hidden_problem(&before, &members).await;
                self.verdict("status well", "falsely well", error);
                if let Some(node) = next_disk.filter(|_| self.has_faults()) {
                    self.replace_checked_disk(&before, node).await;
                }
            }
            Claim::NotWell { next_disk } => {
                self.count("status not well");
                if let Some(node) = next_disk.filter(|_| self.has_faults()) {
                    self.check_status(node, true).await;
                }
            }
        }
    }

    fn has_faults(&self) -> bool {
        self.now_ms() < self.plan.faults_end_ms
    }

    /// Counts `event`, and records a violation if there is an `error`.
    fn verdict(&mut self, event: &str, violation: &str, error: Option<String>) {
        self.count(event);
        if let Some(error) = error {
            self.violation(violation, format!("at {} ms, {error}", self.now_ms()));
        }
    }

    /// Returns the writes from before a census that have lost no copy to a fault since.
    fn intact_writes(&self, before: &Census) -> Vec<RecordedWrite> {
        let mut writes = self.ledger.writes()[..before.write_count].to_vec();
        writes.retain(|it| self.losses.is_intact_since(&it.id, before.at_ms));
        writes
    }

    /// A write must have as many copies as its response says. A reshard may leave only two.
    async fn missing_replicas(&self, id: WriteId, replicas: usize) -> Option<String> {
        let write = self.ledger.writes().iter().rfind(|it| it.id == id)?.clone();
        let copies = self.census().await.copies(&write).all;
        let required = if self.plan.changes_map() {
            replicas.min(2)
        } else {
            replicas
        };
        (copies < required && self.losses.is_intact_since(&id, 0))
            .then(|| format!("{id} has {copies} copies, but its response says {replicas}"))
    }

    /// A 507 needs an owner with a full disk, or enough data in the key's shard.
    fn unused_room(&self, key: &Key, map: ShardMap, sent_ms: u64) -> Option<String> {
        let nodes = self.cluster.running();
        let maps = nodes.map(|(_, node)| node.handle().topology().map.clone());
        let since_ms = sent_ms.saturating_sub(ROOM_DELAY_MS);
        let mut bytes = 0;
        for map in maps.chain([map]).chain(self.room.maps(since_ms)) {
            let mut owners = self.cluster.owners(&map, key);
            if owners.any(|at| self.had_full_disk(at, since_ms)) {
                return None;
            }
            bytes = bytes.max(self.shard_bytes_max(&map, key, sent_ms));
        }
        let mut limit = self.plan.cluster.outages.store_max_bytes;
        if self.plan.cluster.evictable().contains(key) {
            // Its write must fit as a whole, and tombstones may have used up their budget.
            let paddings = self.plan.operations.iter().map(|it| it.event.padding_bytes);
            bytes += paddings.max().unwrap_or(0) as u64;
            limit = limit.map(|it| it / 2);
        }
        (limit.is_none_or(|limit| bytes < limit))
            .then(|| format!("the shard of {key:?} needs at most {bytes} bytes of {limit:?}"))
    }

    fn had_full_disk(&self, node: usize, since_ms: u64) -> bool {
        let mut states = self
            .disk_states
            .iter()
            .rev()
            .filter(|it| it.event.0 == node);
        // Only a healthy disk reports that it has room again.
        let last = states.find(|it| match it.event.1 {
            DiskState::Healthy => it.at_ms < since_ms,
            state => state == DiskState::Full,
        });
        last.is_some_and(|it| it.event.1 == DiskState::Full)
    }

    /// Returns the most bytes that an owner of `key` can need from `at_ms` on: the largest version
    /// of each key in the shard, without the values that expired long before. Those count too if an
    /// owner has not reached a majority since its start. Evictable values yield to other keys.
    fn shard_bytes_max(&self, map: &ShardMap, key: &Key, at_ms: u64) -> u64 {
        let slowest_ms = (EPOCH_MS + self.plan.lowest_offset_ms()).unsigned_abs() + at_ms;
        let writes = self.ledger.writes();
        let shard = map.shard_of(key);
        let mut owners = self.cluster.owners(map, key);
        let since_ms = at_ms.saturating_sub(ROOM_DELAY_MS);
        let is_prompt = !owners.any(|at| self.room.expires_late(at, since_ms));
        let evictable = self.plan.cluster.evictable();
        let mut sizes = SizeBound::default();
        for write in writes.iter().filter(|it| map.shard_of(&it.key) == shard) {
            let has_expired = |it: Timestamp| is_prompt && it.ms() + EXPIRY_DELAY_MS < slowest_ms;
            let yields = evictable.contains(&write.key) && !evictable.contains(key);
            let is_freed = yields || write.deadline.is_some_and(has_expired);
            let freed = if is_freed { write.value_bytes } else { 0 };
            sizes.count(&write.key, write.bytes - freed);
        }
        sizes.total()
    }

    /// After a reshard, some new owner must have each write that all its old owners had, unless an
    /// operator has forgotten them.
    async fn unmoved_write(
        &self,
        before: &Census,
        old: &ShardMap,
        new: &ShardMap,
    ) -> Option<String> {
        let now = self.census().await;
        let write = self.intact_writes(before).into_iter().find(|write| {
            let owners = |map| self.cluster.owners(map, &write.key);
            owners(old).all(|at| before.nodes[at].has(write))
                && !owners(old).all(|at| self.reach.is_forgettable(at))
                && !owners(new).any(|at| now.nodes[at].has(write))
        })?;
        Some(format!("no owner in map {} has {write:?}", new.id()))
    }

    /// A node that has begun to copy has caught up only with all writes that all other owners had
    /// at its start, unless they were forgotten.
    async fn uncopied_write(&self, before: &Census, node: usize) -> Option<String> {
        let now = self.census().await;
        let topology = self.cluster.handle(node)?.topology();
        let own = &now.nodes[node];
        let mut writes = self.intact_writes(before);
        writes.retain(|write| {
            let others =
                || (self.cluster.owners(&topology.map, &write.key)).filter(|at| *at != node);
            own.owned_slots.contains(write.slot)
                && others().all(|at| before.nodes[at].has(write))
                && !others().all(|at| self.reach.is_forgettable(at))
        });
        let copied = writes.iter().filter(|write| own.has(write)).count();
        (0 < copied && copied < writes.len())
            .then(|| format!("n{node} has {copied} of {} writes", writes.len()))
    }

    /// Returns a problem that lasted throughout a status request, which listed `members`.
    async fn hidden_problem(&self, before: &Census, members: &[Address]) -> Option<String> {
        let now = self.census().await;
        let mut writes = self.intact_writes(before);
        let is_listed = |at: usize| members.contains(&self.cluster.addresses[at]);
        writes.retain(|write| before.holders(write).any(is_listed));
        let limit = self.plan.cluster.outages.store_max_bytes;
        // A store may have had room in between, which new writes then took.
        let new_bytes: u64 = self.ledger.writes()[before.write_count..]
            .iter()
            .map(|it| it.bytes)
            .sum();
        (0..now.nodes.len()).find_map(|at| {
            let earlier = &before.nodes[at];
            let later = &now.nodes[at];
            let owned = earlier.owned_slots.intersection(&later.owned_slots);
            let is_lacking = |it: &&RecordedWrite| owned.contains(it.slot) && !later.has(it);
            let problem = if !is_listed(at) {
                (!self.reach.is_forgettable(at)).then_some("is not listed")?
            } else if !later.is_running
                && self.losses.last_fault_ms(at, now.at_ms) <= Some(before.at_ms)
            {
                "is down"
            } else if limit
                .is_some_and(|it| it <= earlier.owned_bytes && it + new_bytes <= later.owned_bytes)
            {
                "is full"
            } else if self.cluster.saving_for_ms(at) > now.at_ms - before.at_ms + HUNG_DISK_MS {
                "has a hung disk"
            } else {
                &format!("lacks {:?}", writes.iter().find(is_lacking)?)
            };
            Some(format!("n{at} {problem}, as at {} ms", before.at_ms))
        })
    }

    /// Replaces a disk after the checks have passed. That must lose no write from before them.
    async fn replace_checked_disk(&mut self, before: &Census, node: usize) {
        if !self.have_all_caught_up().await {
            return self.check_status(node, true).await;
        }
        let mut writes = self.intact_writes(before);
        writes.retain(|it| !self.losses.lost().contains(&it.id));
        self.replace_disk(node).await;
        let lost = writes.iter().find(|it| self.losses.lost().contains(&it.id));
        let error = lost.map(|write| format!("only n{node} had {write:?}"));
        self.verdict(
            "disks replaced after the checks",
            "lost after the checks",
            error,
        );
    }
}
