//! The duties of a node while it is its site's home: its preparation, its serving owners, the facts
//! for its roster, and its handover.

use std::collections::BTreeSet;

use super::Homes;
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::writer::Member;
use crate::core::redis::confirmations::{RosterAdvice, RosterFacts};
use crate::core::redis::election::{Leadership, Promotion, Surroundings};
use crate::core::redis::serving::{OwnerRank, ServingOwners};
use crate::core::wire::PROTOCOL;
use crate::core::wire::election::{RosterRecord, Term, Voter};
use crate::core::wire::relay::Condition;

/// Before a home hands over, it waits up to this long for its running commands and their replies,
/// and beyond that until its peers have had time to apply and confirm a long span.
const HANDOVER_MS: Millis = 4_000;

/// The reason why a node was not made its site's home. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PromotionRefusal {
    /// The node has no Redis port.
    #[error("this node has no Redis port")]
    NoPort,
    /// The node has no data yet, or is stopping.
    #[error("this node is starting or stopping")]
    Unfit,
    /// The given node is the site's home, or hears one.
    #[error("{0} hears the region's home, which is still running")]
    HomeHeard(Address),
}

/// The stages of a term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Stage {
    /// The home gathers the site's writes.
    #[default]
    Preparing,
    Serving,
    /// The home has taken no new command since this time, because it is about to hand over.
    Draining(Millis),
}

/// A node's state during one term as the home.
#[derive(Debug, Clone, Default)]
pub(super) struct Office {
    term: Term,
    stage: Stage,
    serving: ServingOwners,
    advice: RosterAdvice,
}

/// Methods that process events.
impl Homes {
    /// Lets the home of `term` take commands, because it has gathered the site's writes.
    pub fn begin_serving(&mut self, term: Term) {
        let office = self.office.as_mut();
        if let Some(office) = office.filter(|it| it.term == term && it.stage == Stage::Preparing) {
            office.stage = Stage::Serving;
        }
    }

    /// Records which nodes the next roster must drop, and which it may add.
    pub fn advise(&mut self, advice: RosterAdvice) {
        if let Some(office) = &mut self.office {
            office.advice = advice;
        }
    }

    /// Hands over if this home should, and if its commands have ended (`is_idle`) or are overdue.
    pub fn hand_over_if_due(&mut self, is_idle: bool, now: Millis) {
        if let Some(Stage::Draining(since)) = self.office.as_ref().map(|it| it.stage)
            && (is_idle || now >= since + HANDOVER_MS && !self.report.has_long_span)
            && let Some(heir) = self.heir()
        {
            let site = self.site().clone();
            self.elect(&site, |it, facts| it.hand_over(heir, facts.clock));
        }
    }

    /// Begins to make this node the home without an election.
    ///
    /// # Errors
    /// [`PromotionRefusal`] if the node cannot be a home, or knows another.
    pub fn promote(&mut self, now: Millis) -> Result<(), PromotionRefusal> {
        if let Some(home) = self.peers.home_of(self.site()).or(self.old_peer()) {
            return Err(PromotionRefusal::HomeHeard(home));
        }
        let may_stand = self.surroundings().may_stand;
        let election = self.elections.get_mut(&self.report.member.site);
        let election = election.filter(|_| may_stand);
        election.ok_or(PromotionRefusal::Unfit)?.promote(now);
        Ok(())
    }

    /// Begins or ends a term as the election has decided, and updates the term's state.
    pub(super) fn review_office(&mut self, now: Millis) {
        let term = self.term_of(self.site());
        let office = self.office.take().filter(|it| it.term == term);
        self.report.home_term = None;
        let Some(topology) = self.leadership().and(self.peers.topology.as_deref()) else {
            return;
        };
        let is_new = office.is_none();
        let mut office = office.unwrap_or_default();
        office.term = term;
        let inside = self.peers.site_nodes();
        (office.serving).update(topology, |node| self.rank(node, inside.contains(&node)));
        let should_leave = self.report.condition != Condition::Healthy && self.heir().is_some();
        office.stage = match office.stage {
            Stage::Serving if should_leave => Stage::Draining(now),
            Stage::Draining(_) if !should_leave => Stage::Serving,
            stage => stage,
        };
        self.report.home_term = (office.stage == Stage::Serving).then_some(term);
        self.office = Some(office);
        if is_new && self.leadership().is_some_and(|it| it.follows_outage) {
            self.begin_return();
        }
    }
}

/// Methods that only read the state.
impl Homes {
    /// Returns this node's state in the election; `None` if it is not the home.
    pub fn leadership(&self) -> Option<&Leadership> {
        self.election()?.leadership()
    }

    /// Returns the term of this node as the home; `None` if it is not the home.
    pub fn own_term(&self) -> Option<Term> {
        self.office.as_ref().map(|it| it.term)
    }

    /// Returns the end of this node's lease, which is zero if it has none.
    pub fn lease_until(&self) -> Millis {
        self.leadership().map_or(0, |it| it.lease_until)
    }

    /// Returns the owners to which this home sends its requests; `None` if it is not the home.
    pub fn serving_owners(&self) -> Option<&ServingOwners> {
        self.office.as_ref().map(|it| &it.serving)
    }

    /// Returns the result of the latest call of [`Homes::promote`], or `None` while it is open.
    pub fn promotion(&self) -> Option<Result<(), PromotionRefusal>> {
        match self.election()?.promotion() {
            Some(Promotion::Asking(_)) => None,
            Some(Promotion::Refused(node)) if self.office.is_none() => {
                Some(Err(PromotionRefusal::HomeHeard(node)))
            }
            Some(Promotion::Refused(_)) | None => Some(Ok(())),
        }
    }

    /// Returns the inputs that only the election of this node's own site has.
    pub(super) fn surroundings(&self) -> Surroundings {
        let advice = self.office.as_ref().map_or_default(|it| it.advice.clone());
        Surroundings {
            nodes: self.peers.site_nodes(),
            cluster_size: self.peers.members.len() + 1,
            may_stand: self.health.is_serving && self.report.condition != Condition::Stopping,
            clock: self.health.clock,
            leaving: &self.peers.stopping() | &advice.lagging,
            joining: advice.joining,
            ..Surroundings::default()
        }
    }

    /// Returns what the confirmations must know; `None` if this node is not the home.
    pub fn roster_facts(&self, now: Millis) -> Option<RosterFacts> {
        let leadership = self.leadership()?;
        let map = &self.peers.topology.as_ref()?.map;
        let serving = self.serving_owners()?;
        let prompt = leadership.prompt.keys().copied();
        let mut reports = self.peers.nodes_of(self.site(), now).map(|it| it.1);
        Some(RosterFacts {
            members: self.record()?.members().collect(),
            applicants: prompt.filter(|it| self.can_keep_pace(*it)).collect(),
            prompt: leadership.prompt.clone(),
            majority_time: leadership.majority_time,
            serving: map.shards().filter_map(|it| serving.of(it, map)).collect(),
            stopping: self.peers.stopping(),
            has_long_span: self.report.has_long_span || reports.any(|it| it.has_long_span),
            map: map.clone(),
            is_resharding: self.health.is_resharding,
            stable: self.health.stable,
        })
    }

    /// True if the roster has three or more voters, and two owners of each shard.
    pub fn is_protected(&self) -> bool {
        let Some((record, topology)) = self.record().zip(self.peers.topology.as_ref()) else {
            return false;
        };
        let has_two_owners = |shard| {
            let is_owner = |it: &Voter| topology.map.is_owner(Member::new(it.address), shard);
            let members = record.members().filter(|it| record.lists(*it));
            members.filter(is_owner).count() >= 2
        };
        record.roster.voters().count() >= 3 && topology.map.shards().all(has_two_owners)
    }

    /// True once each dial to another site has succeeded or failed, and each node that it has
    /// reached has sent its report. After a pause, the dials take a moment to begin.
    pub fn has_tried_other_sites(&self, now: Millis) -> bool {
        let version = |node| self.peers.topology.as_ref()?.version_for(node);
        self.peers.outsiders().all(|(node, _)| {
            self.peers.report_of(node).is_some()
                || !self.health.dialling.contains(&node)
                    && !self.pauses.is_waking(now)
                    && version(node).is_none_or(|it| it < PROTOCOL)
        })
    }

    /// True if the roster lists all nodes whose writes this home has gathered, apart from those
    /// that cannot join.
    pub fn have_sources_joined(&self) -> bool {
        let sources = self.leadership().map_or_default(|it| it.sources.clone());
        self.peers.linked().all(|(node, it)| {
            !sources.contains(&it.voter(node))
                || self.is_listed(node)
                || matches!(it.condition, Condition::Stopping | Condition::SlowDisk)
        })
    }

    /// True if a stop of this node would leave its site without a home, or its shard without an
    /// owner on the roster, although a node that could take its place runs and stays.
    pub fn awaits_replacement(&self, now: Millis) -> bool {
        let Some((record, topology)) = self.record().zip(self.peers.topology.as_ref()) else {
            return false;
        };
        let shard_of = |node| topology.map.range_of(Member::new(node));
        let own = shard_of(self.peers.own);
        let nodes = self.peers.nodes_of(self.site(), now);
        let staying = nodes.filter(|it| it.1.condition != Condition::Stopping);
        let (listed, unlisted): (Vec<_>, Vec<_>) =
            (staying.map(|(node, it)| it.voter(node))).partition(|it| record.lists(*it));
        let is_owner = |it: &Voter| own.is_some() && shard_of(it.address) == own;
        record.lists(self.own())
            && self.home_of(self.site()).is_some()
            && (listed.is_empty() && !unlisted.is_empty()
                || !listed.iter().any(is_owner) && unlisted.iter().any(is_owner))
    }

    /// True once a stopping node is neither the home nor on the roster, or cannot get there.
    pub fn has_left(&self) -> bool {
        let mut staying = self.peers.linked().filter(|it| self.peers.stays(it.0));
        let mut members = self.record().into_iter().flat_map(RosterRecord::members);
        !staying.any(|it| self.is_listed(it.0))
            || members.all(|it| it != self.own()) && self.peers.home_of(self.site()).is_some()
    }

    /// True if the roster lists the process to which this node is connected at `peer`.
    fn is_listed(&self, peer: Address) -> bool {
        let known = self.record().zip(self.peers.report_of(peer));
        known.is_some_and(|(record, report)| record.lists(report.voter(peer)))
    }

    /// Returns the member of the roster to which this home would hand over. It must be healthy,
    /// unless this node is stopping.
    fn heir(&self) -> Option<Address> {
        let first = |condition| {
            let mut peers = self.peers.linked();
            let heir = peers.find(|(node, it)| it.condition == condition && self.is_listed(*node));
            heir.map(|it| it.0)
        };
        let is_stopping = self.report.condition == Condition::Stopping;
        first(Condition::Healthy).or(first(Condition::SlowDisk).filter(|_| is_stopping))
    }

    /// True if `node` is a healthy node of this site, and gets the pushes of this home and of its
    /// own shard's serving owner. Any other node would hold up replies as soon as it had joined.
    fn can_keep_pace(&self, node: Voter) -> bool {
        let report = self.peers.report_of(node.address);
        let Some((report, topology)) = report.zip(self.peers.topology.as_ref()) else {
            return false;
        };
        let range = topology.map.range_of(Member::new(node.address));
        let owner = range.and_then(|it| self.serving_owners()?.of(it.shard(), &topology.map));
        let writers: BTreeSet<_> = owner.into_iter().chain([self.peers.own]).collect();
        report.run == node.run
            && report.member.site == *self.site()
            && report.condition == Condition::Healthy
            && self.health.steady.contains(&node.address)
            && (&writers & &self.peers.site_nodes()).is_subset(&report.steady)
    }

    /// Returns how suitable `node` is as a serving owner, or `None` if it must not be one.
    fn rank(&self, node: Address, is_inside: bool) -> Option<OwnerRank> {
        let report = self.peers.report_of(node);
        let is_node = |it: &Voter| it.address == node && report.is_none_or(|of| of.run == it.run);
        let is_member = self.record()?.roster.members.iter().any(is_node);
        match report.map(|it| it.condition) {
            _ if node == self.peers.own => Some(OwnerRank::Home),
            Some(Condition::Stopping) => Some(OwnerRank::Stopping),
            Some(Condition::Healthy) | None if is_member => Some(OwnerRank::Member),
            _ if is_member => Some(OwnerRank::UnfitMember),
            _ if is_inside || !self.peers.topology.as_ref()?.is_reachable(node) => None,
            Some(Condition::Healthy) | None if self.health.steady.contains(&node) => {
                Some(OwnerRank::Outside)
            }
            _ => Some(OwnerRank::UnfitOutside),
        }
    }
}
