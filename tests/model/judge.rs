//! What must be true, by what the model itself knows.

use causet::core::causality::losses::LostWrites;
use causet::core::causality::range_state::RangeState;
use causet::core::causality::write::Version;
use causet::core::id::Key;
use causet::core::id::writer::WriteId;
use causet::core::replication::replica::RequestScope;
use causet::core::sharding::placement::slot_of;

use crate::clients::{Client, Made, keys};
use crate::node::Node;
use crate::world::World;

fn range_state<'a>(node: &'a Node, key: &Key) -> Option<&'a RangeState> {
    let slot = slot_of(key);
    node.replica
        .held_states()
        .find(|it| it.slots.contains(slot))
}

fn covers(node: &Node, write: &Made) -> bool {
    range_state(node, &write.key).is_some_and(|it| it.coverage.clock.covers(&write.name))
}

impl World {
    /// Records, from write `first` on, the writes that no node has, and those that some node's
    /// members do not have.
    pub(crate) fn find_lost(&mut self, first: usize) {
        let nodes: Vec<&Node> = self.nodes.iter().flatten().collect();
        for write in &mut self.writes[first..] {
            let holders = nodes.iter().filter(|node| covers(node, write));
            let holders: Vec<_> = holders.map(|node| node.own).collect();
            let reaches = |node: &&Node| holders.iter().any(|it| node.cluster.is_member(*it));
            write.missing |= holders.is_empty() || !nodes.iter().all(reaches);
            write.lost |= holders.is_empty();
        }
    }

    /// True if a node that has applied `write` may hold `found` for its key. An earlier version is
    /// allowed only if it was missing and has undone a later delete.
    fn may_hold(&self, node: &Node, write: &Made, found: Option<WriteId>) -> bool {
        let mut of_key = self.writes.iter().filter(|it| it.key == write.key);
        let later_delete = |it: &Made| it.deletes && it.name >= write.name && covers(node, it);
        match found {
            Some(found) if found >= write.name => true,
            Some(found) => {
                of_key.clone().any(later_delete) && of_key.any(|it| it.name == found && it.missing)
            }
            None => of_key.any(later_delete),
        }
    }

    /// A clock covers only writes that were applied, and a watermark passes no other write unless
    /// that is missing.
    pub(crate) fn judge_claims(&mut self) {
        let mut wrong = Vec::new();
        for node in self.nodes.iter().flatten() {
            for (id, write) in self.writes.iter().enumerate() {
                let Some(range_state) = range_state(node, &write.key) else {
                    continue;
                };
                let found = node.store.get(&write.key).map(|version| version.id);
                let text = || format!("{} has {found:?} for write {id} {}", node.own, write.name);
                if range_state.coverage.clock.covers(&write.name) {
                    if !self.may_hold(node, write, found) {
                        wrong.push(("covered but not held", text()));
                    }
                } else if !range_state.coverage.awaits(&write.name) && !write.missing {
                    wrong.push(("not awaited and not held", text()));
                }
            }
        }
        for (name, text) in wrong {
            self.wrong(name, &text);
        }
    }

    /// A reader never finds less than it has seen, apart from missing writes.
    pub(crate) fn judge_read(
        &mut self,
        at: usize,
        key: &Key,
        found: Option<&Version>,
        (client, told): (&Client, bool),
    ) {
        let seen = self.writes.iter().enumerate();
        let seen = seen.filter(|(id, it)| it.key == *key && client.seen.has(*id) && !it.missing);
        let Some((id, latest)) = seen.max_by_key(|(_, it)| it.name).filter(|_| !told) else {
            return;
        };
        let (node, found) = (self.nodes[at].as_ref().unwrap(), found.map(|it| it.id));
        if !self.may_hold(node, latest, found) {
            let (since, metadata) = (latest.at, client.metadata.to_json());
            let range_state = range_state(node, key);
            let text = format!(
                "n{at} answers {found:?} for {key:?}, but the client has seen write {id} of {since}: {metadata} {range_state:?}"
            );
            self.wrong("stale", &text);
        }
    }

    /// Counts the reports of lost writes that name a write which was never missing.
    pub(crate) fn judge_lost(&mut self, lost: &LostWrites, told: bool) {
        if told {
            self.count("told of losses");
        }
        for (stream, (after, upto)) in lost {
            let is_it = |name: &WriteId| {
                name.writer == *stream && name.timestamp > *after && name.timestamp <= *upto
            };
            let mut named = self.writes.iter().filter(|made| is_it(&made.name));
            if named.any(|made| !made.missing) {
                self.count("told wrongly of losses");
            }
        }
    }

    /// When all is quiet, all are as one, and nothing is left over.
    pub(crate) fn judge_rest(&mut self) {
        self.judge_claims();
        let mut wrong = Vec::new();
        let nodes: Vec<&Node> = self.nodes.iter().flatten().collect();
        for (at, node) in nodes.iter().enumerate() {
            let map = node.cluster.active_map().id();
            if map != nodes[0].cluster.newest_map().id() {
                wrong.push(("maps differ", format!("n{at} goes by {map}")));
            }
            if !node.cluster.agrees_with(&nodes[0].cluster) {
                wrong.push((
                    "clusters differ",
                    format!("{:?} {:?}", node.cluster, nodes[0].cluster),
                ));
            }
            let range_states: Vec<_> = node.replica.range_states().iter().collect();
            let is_at_rest = range_states
                .iter()
                .all(|it| it.unstable_writes().next().is_none() && it.bootstrapped);
            // A repair whose only source died leaves range states that differ in their clocks.
            let is_united = range_states.windows(2).all(|pair| {
                let (one, other) = (&pair[0].coverage, &pair[1].coverage);
                one.watermark == other.watermark && one.clock != other.clock
            });
            if !is_united || !is_at_rest || node.replica.pending_merge().is_some() {
                wrong.push((
                    "clocks are left",
                    format!("n{at} {range_states:?} stable {:?}", node.replica.stable()),
                ));
            }
            let kept = node.cluster.active_map().slots_of(node.own);
            let (all, of_kept) = (node.store.summary(), node.store.summary_of(&kept));
            if all != of_kept {
                wrong.push(("leftovers are left", format!("n{at} {all:?} {of_kept:?}")));
            }
            if all.tombstones > 0 {
                wrong.push((
                    "tombstones are left",
                    format!("n{at} {all:?} stable {:?}", node.replica.stable()),
                ));
            }
            for client in &self.handed_out {
                let refused = keys().find(|key| {
                    kept.contains(slot_of(key))
                        && node
                            .replica
                            .admit(RequestScope::Key(key), &client.metadata)
                            .is_err()
                });
                if let Some(key) = refused {
                    let metadata = client.metadata.to_json();
                    wrong.push((
                        "metadata is refused at rest",
                        format!("n{at} {key:?} {metadata}"),
                    ));
                    break;
                }
            }
        }
        for key in keys() {
            let owners = nodes.iter().filter(|it| {
                it.cluster
                    .active_map()
                    .slots_of(it.own)
                    .contains(slot_of(&key))
            });
            let held: Vec<_> = owners
                .clone()
                .map(|it| it.store.get(&key).map(|it| it.id))
                .collect();
            if held.iter().any(|name| *name != held[0]) {
                wrong.push(("replicas differ", format!("{key:?}: {held:?}")));
            }
            let surviving = self.writes.iter().filter(|it| it.key == key && !it.lost);
            for write in surviving {
                if owners.clone().any(|node| !covers(node, write)) {
                    wrong.push(("a write is lost", format!("{write:?}")));
                }
            }
        }
        for (name, text) in wrong {
            let text: String = text.chars().take(1_500).collect();
            self.wrong(name, &text);
        }
    }
}
