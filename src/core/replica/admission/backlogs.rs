//! Finds the shards whose nearest owners are all far behind, as after a partition (ADR 44).
//!
//! A repair brings a shard's slots up to date one after another. A client that reads a repaired
//! slot then depends on writes that the other slots get only much later. A node session is shared
//! by all callers of a node, so one such read would make all of them wait for those writes, or
//! fetch them across the busy link. This module finds the writes that the session should skip.
//!
//! An owner is *far behind* if it lacks a write that this node knew of [`LAG_MS`] before the
//! owner's report. It is also far behind if its watermark trails another owner's GC horizon by
//! [`LAG_MS`], as happens after the cluster has stopped waiting for it. This node also counts as
//! far behind if it lacks a write of a peer whose link is still recovering from an outage
//! (*settling*).
//!
//! A link *withholds* writes in two cases: while it is settling, and while it is broken although
//! its peer is up. The second case applies only if the peer is distant or in another site, and so
//! cannot serve the requests in place of this node. This node cannot see the links of other shards'
//! owners, and assumes that they are like its own.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::core::Millis;
use crate::core::clock::Clock;
use crate::core::clock::range_state::RangeState;
use crate::core::id::ShardId;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, ShardRange, WriteId, Writer};
use crate::core::membership::liveness::Contact;
use crate::core::metadata::waiver::{Backlog, WriterCaps};
use crate::core::replica::delivery::held_slots::HeldSlots;
use crate::core::replica::peers::Peers;
use crate::core::replica::peers::stability::PeerReports;
use crate::core::sharding::routing::Distance;

/// A healthy owner needs less than this to receive, persist and report a write.
const LAG_MS: Millis = 2_000;
/// A shard still counts as far behind for this long after its owners seem to have caught up. This
/// covers the short final rounds of their repair.
const LINGER_MS: Millis = 3_000;
const SAMPLE_INTERVAL_MS: Millis = 450;
const SAMPLES_MAX: usize = 12;

/// Tracks the shards whose nearest owners lag far behind, and the links that are not delivering
/// writes because they are broken or recovering.
#[derive(Debug, Default)]
pub(crate) struct Backlogs {
    /// Periodic samples, oldest first. Each has a time, and the latest writes that this node or any
    /// reachable peer had at that time.
    samples: VecDeque<(Millis, Clock)>,
    behind_until: BTreeMap<ShardId, Millis>,
    withheld_until: BTreeMap<Member, Millis>,
}

/// The latest known state of one owner of a shard.
struct OwnerState<'a> {
    member: Member,
    states: Vec<&'a RangeState>,
    /// When `states` were current. `None` during and just after a long transaction or script at the
    /// owner, because that delays the owner's reports and incoming writes.
    known_at: Option<Millis>,
}

impl Backlogs {
    pub(crate) fn tick(&mut self, peers: &Peers, slots: &HeldSlots, now: Millis) {
        self.review_links(peers, &BTreeSet::new(), now);
        if self
            .samples
            .back()
            .is_none_or(|(at, _)| now >= at + SAMPLE_INTERVAL_MS)
        {
            if self.samples.len() == SAMPLES_MAX {
                self.samples.pop_front();
            }
            self.samples
                .push_back((now, known_writes(peers, slots, now)));
        }
    }

    fn review_links(&mut self, peers: &Peers, outsiders: &BTreeSet<Member>, now: Millis) {
        for peer in peers.others() {
            let link = peers.link(peer);
            let is_distant =
                Distance::of(link.round_trip_ms) > Distance::LOCAL || outsiders.contains(&peer);
            if link.contact == Contact::Settling
                || link.contact == Contact::Absent && is_distant && peers.is_up(peer)
            {
                self.withheld_until.insert(peer, now + LINGER_MS);
            }
        }
        self.withheld_until
            .retain(|peer, until| now < *until && peers.cluster().is_member(*peer));
    }

    pub(crate) fn report(
        &mut self,
        peers: &Peers,
        slots: &HeldSlots,
        outsiders: &BTreeSet<Member>,
        now: Millis,
    ) -> Backlog {
        self.review_links(peers, outsiders, now);
        let is_settling =
            |it: &&PeerReports| peers.link(it.latest.from.member).contact == Contact::Settling;
        let withheld = latest_writes(peers.reachable(now).filter(is_settling).flat_map(states_of));
        let map = peers.cluster().active_map();
        let mut backlog = Backlog {
            withholding: self.withheld_until.keys().copied().collect(),
            ..Backlog::default()
        };
        for range in map
            .shards()
            .filter_map(|it| ShardRange::new(it, map.shard_count()))
        {
            let mut owners = nearest_owners(peers, slots, range, outsiders, now);
            let is_behind = |owner: &OwnerState| {
                (owner.known_at.and_then(|it| self.due_at(it))).is_some_and(|due| owner.lacks(due))
                    || owner.member == peers.own() && owner.lacks(&withheld)
                    || owner.was_passed(peers, now)
            };
            if !owners.is_empty() && owners.iter().all(is_behind) {
                self.behind_until.insert(range.shard(), now + LINGER_MS);
            }
            // If this node owns the shard, it serves the requests itself, so the other owners do
            // not matter.
            if owners.first().is_some_and(|it| it.member == peers.own()) {
                owners.truncate(1);
            }
            if self.behind_until.get(&range.shard()) > Some(&now) {
                lower_caps(&mut backlog.caps, &known_writes(peers, slots, now), &owners);
            }
            if !backlog.withholding.is_empty() {
                let mut writes = known_writes(peers, slots, now);
                writes.retain(|writer, _| backlog.withholding.contains(&writer.member));
                lower_caps(&mut backlog.withheld_caps, &writes, &owners);
            }
        }
        backlog
    }

    /// Returns the writes that a healthy owner has by `time`.
    fn due_at(&self, time: Millis) -> Option<&Clock> {
        let sample = self.samples.iter().rfind(|(at, _)| at + LAG_MS <= time);
        sample.map(|(_, writes)| writes)
    }
}

impl OwnerState<'_> {
    fn states_for(&self, writer: Writer) -> impl Iterator<Item = &RangeState> {
        let states = self.states.iter().copied();
        states.filter(move |it| it.slots.intersects_range(writer.range))
    }

    fn lacks(&self, writes: &Clock) -> bool {
        writes.iter().any(|(writer, timestamp)| {
            let id = WriteId { timestamp, writer };
            self.states_for(writer).any(|it| it.coverage.awaits(&id))
        })
    }

    /// True if another owner's GC horizon is far ahead of this owner's watermark. That happens
    /// after the cluster has stopped waiting for this owner.
    fn was_passed(&self, peers: &Peers, now: Millis) -> bool {
        peers.reachable(now).flat_map(states_of).any(|theirs| {
            let horizon_ms = theirs.gc_horizon.highest().ms();
            self.states.iter().any(|own| {
                own.coverage.watermark.highest().ms() + LAG_MS < horizon_ms
                    && own.slots.intersects(&theirs.slots)
            })
        })
    }

    /// Returns the last write of `writer` that all of the owner's slots have. Returns `None` for
    /// the owner's own writers, and for the writers of other shards.
    fn last_of(&self, writer: Writer) -> Option<Timestamp> {
        let entries = self
            .states_for(writer)
            .map(|it| it.coverage.clock.get(&writer));
        entries.min().filter(|_| writer.member != self.member)
    }
}

/// Returns the reachable owners that have the data of `range` and are about as near as the nearest
/// of them. This node comes first if it is such an owner. `outsiders`, the members outside this
/// node's site, count only if no other owner is left.
fn nearest_owners<'a>(
    peers: &'a Peers,
    slots: &'a HeldSlots,
    range: ShardRange,
    outsiders: &BTreeSet<Member>,
    now: Millis,
) -> Vec<OwnerState<'a>> {
    let is_owner = |member| peers.cluster().active_map().is_owner(member, range.shard());
    let is_held = |it: &&RangeState| it.slots.intersects_range(range);
    let own = is_owner(peers.own()).then(|| OwnerState {
        member: peers.own(),
        states: slots.assigned().iter().filter(is_held).collect(),
        known_at: Some(now),
    });
    let others = peers
        .others()
        .filter(|it| is_owner(*it))
        .filter_map(|member| {
            let reports = peers.reachable_peer(member, now)?;
            Some(OwnerState {
                member,
                states: states_of(reports).iter().filter(is_held).collect(),
                known_at: (reports.repeated_at)
                    .is_none_or(|it| now >= it + LINGER_MS)
                    .then_some(reports.received_at),
            })
        });
    let mut owners: Vec<_> = own.into_iter().chain(others).collect();
    owners.retain(|it| !it.states.is_empty() && it.states.iter().all(|state| state.bootstrapped));
    let distance = |it: &OwnerState| Distance::of(peers.link(it.member).round_trip_ms);
    let nearest = owners.iter().map(distance).min().unwrap_or_default();
    owners.retain(|it| distance(it).is_about(nearest));
    if owners.iter().any(|it| !outsiders.contains(&it.member)) {
        owners.retain(|it| !outsiders.contains(&it.member));
    }
    owners
}

/// For each writer in `writes`, lowers that writer's entry in `caps` to the last write that all
/// `owners` have.
fn lower_caps(caps: &mut WriterCaps, writes: &Clock, owners: &[OwnerState]) {
    for (writer, _) in writes.iter() {
        let had = owners.iter().filter_map(|it| it.last_of(writer));
        let least = had.chain(caps.get(&writer).copied()).min();
        caps.extend(least.map(|it| (writer, it)));
    }
}

fn states_of(reports: &PeerReports) -> &[RangeState] {
    &reports.latest.report.range_states
}

fn known_writes(peers: &Peers, slots: &HeldSlots, now: Millis) -> Clock {
    let reported = peers.reachable(now).flat_map(states_of);
    latest_writes(reported.chain(slots.assigned().iter()))
}

fn latest_writes<'a>(states: impl Iterator<Item = &'a RangeState>) -> Clock {
    let mut latest = Clock::default();
    for state in states {
        latest.merge(state.coverage.clock.recent());
    }
    latest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::id::Key;
    use crate::core::membership::liveness::LinkStatus;
    use crate::core::metadata::Metadata;
    use crate::core::replica::tests::bootstrapped;
    use crate::core::testing::{heartbeat, member, wall, writer};
    use crate::core::write::Content;

    /// Returns how long node 1 waits for a write that node 2 has made but that never arrives.
    fn wait_ms(contact: Contact, round_trip_ms: u64, is_mutual: bool) -> Option<Millis> {
        wait_ms_with(&BTreeSet::new(), contact, round_trip_ms, is_mutual)
    }

    fn wait_ms_with(
        outsiders: &BTreeSet<Member>,
        contact: Contact,
        round_trip_ms: u64,
        is_mutual: bool,
    ) -> Option<Millis> {
        let mut nodes = [bootstrapped(2, &[1]), bootstrapped(1, &[2])];
        for node in &mut nodes[..=usize::from(is_mutual)] {
            node.write(
                Key::placeholder(),
                Content::Tombstone,
                &Metadata::default(),
                50,
            );
        }
        let [peer, node] = &mut nodes;
        let link = LinkStatus {
            contact,
            round_trip_ms,
            ..LinkStatus::default()
        };
        node.set_link(member(2), Some(link));
        (0..10_000).step_by(250).find(|elapsed| {
            let now = 1_000 + elapsed;
            node.receive_heartbeat(heartbeat(peer, now), now);
            node.tick(now, wall(now));
            node.backlog(outsiders, now).caps == [(writer(2), Timestamp::ZERO)].into()
        })
    }

    #[test]
    fn a_distant_writer_is_capped_once_its_write_is_overdue_or_withheld() {
        assert_eq!(wait_ms(Contact::Steady, 60, false), Some(LAG_MS));
        assert_eq!(wait_ms(Contact::Settling, 60, false), Some(0));
    }

    #[test]
    fn nothing_is_capped_while_a_near_owner_can_stand_in() {
        assert_eq!(wait_ms(Contact::Settling, 1, false), None);
        assert_eq!(wait_ms(Contact::Steady, 1, true), Some(LAG_MS));
    }

    #[test]
    fn a_near_owner_of_another_site_counts_as_a_distant_one() {
        let wait_ms = |contact| wait_ms_with(&[member(2)].into(), contact, 1, false);
        assert_eq!(wait_ms(Contact::Steady), Some(LAG_MS));
        assert_eq!(wait_ms(Contact::Settling), Some(0));
    }
}
