//! Adds contests to a plan: one side of a partition patches a counter and a set, while the other
//! side resets the counter and removes members.
//!
//! Random requests seldom continue a total across a reset, or bring back a member whose tombstone
//! is gone. Each contest has keys of its own, so no later write hides its result.

use rand::RngExt;
use rand::rngs::ChaCha8Rng;
use rand::seq::{IndexedRandom, SliceRandom};

use super::{
    Edit, FIRST_LOGIN_KEY, PatchAction, PlannedPatchRequest, PlannedWrite, RANDOM_KEYS, ValueType,
};
use crate::plan::{CLIENTS, Fault, MetadataSource, Plan, Timed};

/// The number of increments after the partition has begun. The last ones usually follow its end.
const ROUNDS: u32 = 8;

struct Contest<'a> {
    plan: &'a mut Plan,
    rng: &'a mut ChaCha8Rng,
    /// The start of the partition.
    at_ms: u64,
    /// The key of the counter. The next key is that of the set.
    key: u32,
}

/// Adds a contest to as many partitions as there are keys for.
pub(super) fn add_contests(plan: &mut Plan, rng: &mut ChaCha8Rng) {
    let mut partitions = plan.faults.clone();
    partitions.shuffle(rng);
    let nodes = usize::from(plan.cluster.nodes);
    let opponents = |it: &Timed<Fault>| Some((it.at_ms, opponents(&it.event, nodes, rng)?));
    let partitions: Vec<_> = partitions.iter().filter_map(opponents).collect();
    for (key, (at_ms, nodes)) in (RANDOM_KEYS..FIRST_LOGIN_KEY).step_by(2).zip(partitions) {
        let mut contest = Contest {
            plan,
            rng,
            at_ms,
            key,
        };
        contest.add_patches(nodes.0);
        contest.add_removals(nodes.1);
    }
    let end_ms = plan.faults_end_ms;
    plan.patch_requests.retain(|it| it.at_ms < end_ms);
    plan.patch_requests.sort_by_key(|it| it.at_ms);
}

/// Returns two nodes that the fault separates, if it is a partition.
pub(in crate::plan) fn opponents(
    fault: &Fault,
    nodes: usize,
    rng: &mut ChaCha8Rng,
) -> Option<(usize, usize)> {
    let separates = |(one, other): &(usize, usize)| match fault {
        Fault::Partition(groups) => groups.get(*one) != groups.get(*other),
        Fault::CutOff(side) => side.contains(one) != side.contains(other),
        _ => false,
    };
    let pairs = (0..nodes).flat_map(|one| (0..nodes).map(move |other| (one, other)));
    let pairs: Vec<_> = pairs.filter(separates).collect();
    pairs.choose(rng).copied()
}

fn members(names: &[&str], is_added: bool) -> Edit {
    Edit::Members((names.iter().map(|it| ((*it).to_owned(), is_added))).collect())
}

impl Contest<'_> {
    fn add_patches(&mut self, node: usize) {
        let counter = self.key;
        let set = self.key + 1;
        let mut at_ms = self.at_ms.saturating_sub(600);
        self.write(at_ms, node, counter, Edit::Increment(0));
        self.write(at_ms, node, set, members(&["a", "b"], true));
        self.write(self.at_ms + 50, node, set, members(&["b", "c"], true));
        for digit in 1..=ROUNDS {
            at_ms += self.rng.random_range(700..6_000);
            self.write(at_ms, node, counter, Edit::Increment(digit));
            let reader = self
                .rng
                .random_range(0..usize::from(self.plan.cluster.nodes));
            let read = PatchAction::Snapshot(vec![counter, set]);
            self.send(at_ms + 300, reader, read, MetadataSource::Own);
        }
    }

    fn add_removals(&mut self, node: usize) {
        let at_ms = self.at_ms + self.rng.random_range(200..2_500);
        let reset = if self.rng.random_ratio(2, 3) {
            Edit::Delete
        } else {
            Edit::Put(ValueType::Counter, ROUNDS + 1)
        };
        self.write(at_ms, node, self.key, reset);
        self.write(at_ms, node, self.key + 1, members(&["a", "c"], false));
    }

    /// A write has no dependencies, so that either side takes it.
    fn write(&mut self, at_ms: u64, node: usize, key: u32, edit: Edit) {
        let write = PlannedWrite::new(key, edit);
        self.send(
            at_ms,
            node,
            PatchAction::Write(write),
            MetadataSource::Fresh,
        );
    }

    fn send(&mut self, at_ms: u64, node: usize, action: PatchAction, metadata: MetadataSource) {
        let event = PlannedPatchRequest {
            client: self.key as usize % CLIENTS,
            node,
            action,
            metadata,
            wait_s: None,
            prefers_available: false,
        };
        self.plan.patch_requests.push(Timed { at_ms, event });
    }
}
