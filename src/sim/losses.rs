//! Which writes are lost, and rightly: all who had them have lost their memory, or nobody waits for them any more.

use std::collections::{BTreeMap, BTreeSet};

use super::clients::Made;
use super::cluster::Cluster;
use crate::checker::{Operation, OperationId};
use crate::core::holding::Holding;
use crate::core::name::{Life, Member, Stream};
use crate::core::sharding::placement::slot_of;
use crate::core::slots::Slots;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Losses {
    lost: BTreeSet<OperationId>,
    /// Whether some slot has lost all its copies since the first write, with keys in it or without.
    slot_lost: bool,
    /// How often each node has begun anew, by place.
    renewals: BTreeMap<usize, u64>,
    /// The nodes that somebody has forgotten, when it was last looked at.
    forgotten: BTreeSet<usize>,
    /// Writes that clients had been told of by then.
    made: usize,
    /// The last stream of each node that has ended.
    ended: BTreeMap<Member, Life>,
    /// When a node ended, which had by then, and what was left.
    ends: Vec<(u64, BTreeMap<Member, Life>, Held)>,
}

/// What nodes that are waited for have, in memory or on their disks.
#[derive(Debug)]
pub(super) struct Held(Vec<Holding>);

impl Held {
    /// By all nodes but the forgotten ones. This one may be about to end: only its disk counts.
    pub(super) async fn by_others(
        cluster: &Cluster,
        except: Option<usize>,
        forgotten: &BTreeSet<usize>,
    ) -> Self {
        let mut held = Vec::new();
        for at in 0..cluster.addresses.len() {
            if forgotten.contains(&at) {
                continue;
            }
            let digest = match except {
                Some(except) if except == at => None,
                _ => cluster.digest(at).await,
            };
            held.extend(match digest {
                Some(digest) => digest.holdings,
                None => cluster.on_disk(at),
            });
        }
        Self(held)
    }

    fn slots(&self) -> Slots {
        let joined = self.0.iter().filter(|it| it.joined);
        joined.fold(Slots::none(), |slots, it| slots.or(&it.slots))
    }

    fn has(&self, made: &Made) -> bool {
        let slot = slot_of(&made.key);
        let mut holdings = self.0.iter();
        holdings.any(|it| it.slots.has(slot) && it.covered.covers(&made.name))
    }
}

impl Losses {
    /// A node is about to end, which writes in this stream.
    pub(super) fn end(&mut self, stream: Stream) {
        self.ended.insert(stream.member, stream.since);
    }

    /// Takes note of what nobody has who is waited for, without this node, which has ended at that time.
    pub(super) async fn look(
        &mut self,
        cluster: &Cluster,
        except: Option<(usize, u64)>,
        made: &BTreeMap<OperationId, Made>,
    ) {
        let (except, ended_ms) = except.unzip();
        let held = Held::by_others(cluster, except, &self.forgotten).await;
        self.slot_lost |= !made.is_empty() && held.slots() != Slots::all();
        let made = made.iter().filter(|(id, _)| !self.lost.contains(id));
        let lost = made.filter(|(_, made)| !held.has(made)).map(|(id, _)| *id);
        let lost: Vec<OperationId> = lost.collect();
        self.lost.extend(lost);
        let ended = self.ended.clone();
        self.ends.extend(ended_ms.map(|at_ms| (at_ms, ended, held)));
    }

    /// The answer to a write may have reached its client after the last node that had it was gone.
    pub(super) fn note_late(
        &mut self,
        operations: &[Operation],
        made: &BTreeMap<OperationId, Made>,
    ) {
        for operation in operations {
            let Some(made) = made.get(&operation.id) else {
                continue;
            };
            let under_way = operation.start_ms..=operation.end_ms.unwrap_or(u64::MAX);
            let mut ends = self.ends.iter();
            let maker = made.name.stream;
            let is_gone = |(at_ms, ended, held): &(u64, BTreeMap<Member, Life>, Held)| {
                let has_ended = ended.get(&maker.member) >= Some(&maker.since);
                has_ended && under_way.contains(at_ms) && !held.has(made)
            };
            if ends.any(is_gone) {
                self.lost.insert(operation.id);
            }
        }
    }

    /// Whether somebody was forgotten or has emptied itself since this was last asked, or a client has been told since of a write that may have
    /// gone with that.
    pub(super) async fn is_due(&mut self, cluster: &Cluster, made: usize) -> bool {
        let renewals = cluster.running();
        let renewals = renewals.map(|(at, node)| (at, node.gateway().renewals()));
        let renewals: BTreeMap<usize, u64> = renewals.collect();
        let forgotten = forgotten(cluster).await;
        let is_due = forgotten.iter().any(|at| !self.forgotten.contains(at))
            || renewals
                .iter()
                .any(|(at, n)| *n > self.renewals.get(at).copied().unwrap_or(0));
        let is_due = is_due
            || made > self.made && (!forgotten.is_empty() || renewals.values().any(|n| *n > 0));
        (self.renewals, self.forgotten, self.made) = (renewals, forgotten, made);
        is_due
    }

    /// Whether this write may be gone.
    pub(super) fn has(&self, id: OperationId) -> bool {
        self.lost.contains(&id)
    }

    /// Whether no write and no slot has lost its last copy.
    pub(super) fn are_none(&self) -> bool {
        self.lost.is_empty() && !self.slot_lost
    }

    /// All of them.
    pub(super) fn all(&self) -> &BTreeSet<OperationId> {
        &self.lost
    }
}

/// The nodes that some node that runs does not wait for.
async fn forgotten(cluster: &Cluster) -> BTreeSet<usize> {
    let mut forgotten = BTreeSet::new();
    for at in 0..cluster.addresses.len() {
        let Some(gateway) = cluster.gateway(at) else {
            continue;
        };
        if let Ok(known) = gateway.standing().await {
            let members: BTreeSet<Member> = known.iter().map(|it| it.member).collect();
            let addresses = cluster.addresses.iter().enumerate();
            let others = addresses.filter(|(_, it)| !members.contains(&Member::at(**it)));
            forgotten.extend(others.map(|(other, _)| other));
        }
    }
    forgotten
}
