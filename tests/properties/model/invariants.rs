//! The invariants, checked against the model's own record of all writes.

use causet::core::clock::losses::LostWrites;
use causet::core::clock::range_state::RangeState;
use causet::core::id::Key;
use causet::core::id::writer::WriteId;
use causet::core::replica::RequestScope;
use causet::core::sharding::placement::slot_of;
use causet::core::write::Version;

use crate::model::clients::{Client, RecordedWrite, keys};
use crate::model::host::Host;
use crate::model::world::World;

fn range_state<'a>(host: &'a Host, key: &Key) -> Option<&'a RangeState> {
    let slot = slot_of(key);
    host.node
        .replica
        .held_states()
        .find(|it| it.slots.contains(slot))
}

fn covers(host: &Host, write: &RecordedWrite) -> bool {
    range_state(host, &write.key).is_some_and(|it| it.coverage.clock.covers(&write.id))
}

impl World {
    /// Updates the `lost` and `missing` flags of the writes from index `first` on. A write is lost
    /// if no node holds it. It is missing if any node has no holder of the write among its members.
    pub(crate) fn find_lost(&mut self, first: usize) {
        let hosts: Vec<&Host> = self.hosts.iter().flatten().collect();
        for write in &mut self.writes[first..] {
            let holders = hosts.iter().filter(|host| covers(host, write));
            let holders: Vec<_> = holders.map(|host| host.own).collect();
            let reaches = |host: &&Host| holders.iter().any(|it| host.cluster.is_member(*it));
            write.missing |= holders.is_empty() || !hosts.iter().all(reaches);
            write.lost |= holders.is_empty();
        }
    }

    /// True if `found` is a valid version of the key at a node that has applied `write`. The
    /// version must normally be `write` or a later one. If the node has applied a delete since, the
    /// key may be absent. It may then also have an older version that was once out of reach for
    /// some node.
    fn may_hold(&self, host: &Host, write: &RecordedWrite, found: Option<WriteId>) -> bool {
        let mut of_key = self.writes.iter().filter(|it| it.key == write.key);
        let later_delete = |it: &RecordedWrite| it.deletes && it.id >= write.id && covers(host, it);
        match found {
            Some(found) if found >= write.id => true,
            Some(found) => {
                of_key.clone().any(later_delete) && of_key.any(|it| it.id == found && it.missing)
            }
            None => of_key.any(later_delete),
        }
    }

    /// Checks that no node claims more than it has. A node's vector clock may cover only writes
    /// that the node has applied. Its watermark may pass any other write only if that write was
    /// once out of reach for some node.
    pub(crate) fn check_coverage(&mut self) {
        let mut failures = Vec::new();
        for host in self.hosts.iter().flatten() {
            for (index, write) in self.writes.iter().enumerate() {
                let Some(range_state) = range_state(host, &write.key) else {
                    continue;
                };
                let found = host.node.store.get(&write.key).map(|version| version.id);
                let text = || format!("{} has {found:?} for write {index} {}", host.own, write.id);
                if range_state.coverage.clock.covers(&write.id) {
                    if !self.may_hold(host, write, found) {
                        failures.push(("covered but not held", text()));
                    }
                } else if !range_state.coverage.awaits(&write.id) && !write.missing {
                    failures.push(("not awaited and not held", text()));
                }
            }
        }
        for (name, text) in failures {
            self.fail(name, &text);
        }
    }

    /// Checks that a read returns no older version than the client has already seen. The check
    /// ignores writes that were once out of reach for some node.
    pub(crate) fn check_read(
        &mut self,
        at: usize,
        key: &Key,
        found: Option<&Version>,
        client: &Client,
        has_losses: bool,
    ) {
        let seen = self.writes.iter().enumerate();
        let seen = seen
            .filter(|(index, it)| it.key == *key && client.seen.contains(*index) && !it.missing);
        let Some((index, latest)) = seen.max_by_key(|(_, it)| it.id).filter(|_| !has_losses) else {
            return;
        };
        let host = self.hosts[at].as_ref().unwrap();
        let found = found.map(|it| it.id);
        if !self.may_hold(host, latest, found) {
            let since = latest.at;
            let metadata = client.metadata.to_json();
            let range_state = range_state(host, key);
            let text = format!(
                "n{at} returns {found:?} for {key:?}, but the client has seen write {index} from {since} ms: {metadata} {range_state:?}"
            );
            self.fail("stale read", &text);
        }
    }

    /// Counts the reports of lost writes, and how many of them are false. A report is false if it
    /// names a write that every node could always reach.
    pub(crate) fn count_loss_reports(&mut self, lost: &LostWrites, has_losses: bool) {
        if has_losses {
            self.count("loss reports");
        }
        for (writer, (after, upto)) in lost {
            let is_reported = |id: &WriteId| {
                id.writer == *writer && id.timestamp > *after && id.timestamp <= *upto
            };
            let mut named = self.writes.iter().filter(|write| is_reported(&write.id));
            if named.any(|write| !write.missing) {
                self.count("false loss reports");
            }
        }
    }

    /// Checks that the nodes have converged at the end of the run, after the faults have stopped.
    /// The nodes must also have cleaned up: discarded their tombstones, dropped the data that they
    /// kept for new owners, and compacted their vector clocks.
    pub(crate) fn check_convergence(&mut self) {
        self.check_coverage();
        let mut failures = Vec::new();
        let hosts: Vec<&Host> = self.hosts.iter().flatten().collect();
        for (at, host) in hosts.iter().enumerate() {
            let map = host.cluster.active_map().id();
            if map != hosts[0].cluster.newest_map().id() {
                failures.push(("maps differ", format!("n{at} uses {map}")));
            }
            if !host.cluster.agrees_with(&hosts[0].cluster) {
                failures.push((
                    "clusters differ",
                    format!("{:?} {:?}", host.cluster, hosts[0].cluster),
                ));
            }
            let range_states: Vec<_> = host.node.replica.range_states().iter().collect();
            let is_at_rest = range_states
                .iter()
                .all(|it| it.unstable_writes().next().is_none() && it.bootstrapped);
            // A repair whose only source died leaves range states that differ in their clocks.
            let is_united = range_states.windows(2).all(|pair| {
                let one = &pair[0].coverage;
                let other = &pair[1].coverage;
                one.watermark == other.watermark && one.clock != other.clock
            });
            if !is_united || !is_at_rest || host.node.replica.pending_merge().is_some() {
                failures.push((
                    "clocks are not stable",
                    format!(
                        "n{at} {range_states:?} stable {:?}",
                        host.node.replica.stable()
                    ),
                ));
            }
            let owned = host.cluster.active_map().slots_of(host.own);
            let all = host.node.store.summary();
            let of_owned = host.node.store.summary_of(&owned);
            if all != of_owned {
                failures.push((
                    "handoff copies remain",
                    format!("n{at} {all:?} {of_owned:?}"),
                ));
            }
            if all.tombstones > 0 {
                failures.push((
                    "tombstones remain",
                    format!("n{at} {all:?} stable {:?}", host.node.replica.stable()),
                ));
            }
            for client in &self.snapshots {
                let refused = keys().find(|key| {
                    owned.contains(slot_of(key))
                        && host
                            .node
                            .replica
                            .admit(RequestScope::Key(key), &client.metadata)
                            .is_err()
                });
                if let Some(key) = refused {
                    let metadata = client.metadata.to_json();
                    failures.push((
                        "metadata is refused at rest",
                        format!("n{at} {key:?} {metadata}"),
                    ));
                    break;
                }
            }
        }
        for key in keys() {
            let owners = hosts.iter().filter(|it| {
                it.cluster
                    .active_map()
                    .slots_of(it.own)
                    .contains(slot_of(&key))
            });
            let held: Vec<_> = owners
                .clone()
                .map(|it| it.node.store.get(&key).map(|it| it.id))
                .collect();
            if held.iter().any(|id| *id != held[0]) {
                failures.push(("replicas differ", format!("{key:?}: {held:?}")));
            }
            let surviving = self.writes.iter().filter(|it| it.key == key && !it.lost);
            for write in surviving {
                if owners.clone().any(|host| !covers(host, write)) {
                    failures.push(("a write is lost", format!("{write:?}")));
                }
            }
        }
        for (name, text) in failures {
            let text: String = text.chars().take(1_500).collect();
            self.fail(name, &text);
        }
    }
}
