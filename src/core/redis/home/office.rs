//! The duties of a node while it is its site's home: its preparation, its serving owners, the facts
//! for its roster, and its handover.

use std::collections::BTreeSet;

use super::Homes;
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::writer::Member;
use crate::core::redis::confirmations::{RosterAdvice, RosterFacts};
use crate::core::redis::election::{Accession, Election, Promotion};
use crate::core::redis::serving::{OwnerRank, ServingOwners};
use crate::core::wire::PROTOCOL;
use crate::core::wire::election::{RosterRecord, Term, Voter};
use crate::core::wire::relay::{Condition, SiteReport};

/// Before a home hands over, it waits up to this long for its running commands and their replies,
/// and beyond that for the end of a long span.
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
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The home gathers the site's writes.
    Preparing,
    Serving,
    /// The home has taken no new command since this time, because it is about to hand over.
    Draining(Millis),
}

/// A node's state during one term as the home.
#[derive(Debug, Clone)]
pub(super) struct Office {
    term: Term,
    stage: Stage,
    pub(super) lease_until: Millis,
    serving: ServingOwners,
    pub(super) advice: RosterAdvice,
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
        let Some(Stage::Draining(since)) = self.office.as_ref().map(|it| it.stage) else {
            return;
        };
        let is_overdue = now >= since + HANDOVER_MS && !self.health.is_in_long_span;
        if let Some(heir) = self.heir().filter(|_| is_idle || is_overdue) {
            self.elect(&self.site().clone(), |election, facts| {
                election.hand_over(heir, facts.clock, now)
            });
        }
    }

    /// Begins to make this node the home without an election.
    ///
    /// # Errors
    /// [`PromotionRefusal`] if the node cannot be a home, or knows another.
    pub fn promote(&mut self, now: Millis) -> Result<(), PromotionRefusal> {
        let site = self.site().clone();
        if let Some(home) = self.peers.home_of(&site).or(self.old_peer()) {
            return Err(PromotionRefusal::HomeHeard(home));
        }
        if !self.surroundings(&site).may_stand {
            return Err(PromotionRefusal::Unfit);
        }
        self.elect(&site, |election, _| {
            election.promote(now);
            Vec::new()
        });
        Ok(())
    }

    /// Begins or ends a term as the election has decided, and updates the term's state.
    pub(super) fn review_office(&mut self, now: Millis) {
        let election = self.election().filter(|it| it.leadership().is_some());
        let Some((term, lease_until)) = election.map(|it| (it.term(), it.lease_until(now))) else {
            self.office = None;
            self.report.home_term = None;
            return;
        };
        let mut office = self
            .office
            .take()
            .filter(|it| it.term == term)
            .unwrap_or(Office {
                term,
                stage: Stage::Preparing,
                lease_until,
                serving: ServingOwners::default(),
                advice: RosterAdvice::default(),
            });
        office.lease_until = lease_until;
        if let Some(topology) = self.peers.topology() {
            let inside = self.peers.site_nodes();
            (office.serving).update(topology, |node| self.rank(node, inside.contains(&node)));
        }
        let should_leave = self.report.condition != Condition::Healthy && self.heir().is_some();
        office.stage = match office.stage {
            Stage::Serving if should_leave => Stage::Draining(now),
            Stage::Draining(_) if !should_leave => Stage::Serving,
            stage => stage,
        };
        self.report.home_term = (office.stage == Stage::Serving).then_some(term);
        self.office = Some(office);
    }
}

/// Methods that only read the state.
impl Homes {
    /// Returns the term of this node as the home, and how it began; `None` if it is not the home.
    pub fn accession(&self) -> Option<(Term, &Accession)> {
        let election = self.election()?;
        Some((election.term(), election.leadership()?.accession()))
    }

    /// Returns the end of this node's lease, which is zero if it has none.
    pub fn lease_until(&self) -> Millis {
        self.office.as_ref().map_or(0, |it| it.lease_until)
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

    /// Returns what the confirmations must know; `None` if this node is not the home.
    pub fn roster_facts(&self, now: Millis) -> Option<RosterFacts> {
        let election = self.election()?;
        let leadership = election.leadership()?;
        let topology = self.peers.topology()?;
        let serving = self.serving_owners()?;
        let own = self.own();
        let prompt = election.prompt_nodes(now);
        let granted_at = |it: Voter| (it == own).then_some(now).or(leadership.granted_at(it));
        let mut reports = self.peers.nodes_of(self.site(), now).map(|it| it.1);
        Some(RosterFacts {
            members: election.record().members().collect(),
            applicants: (prompt.iter().copied().filter(|it| self.can_keep_pace(*it))).collect(),
            prompt: (prompt.iter().map(|it| (*it, granted_at(*it).unwrap_or(0)))).collect(),
            majority_time: election.majority_time(now).unwrap_or(0),
            serving: (topology.map.shards())
                .filter_map(|it| serving.of(it, &topology.map))
                .collect(),
            stopping: self.peers.stopping(),
            has_long_span: self.report.has_long_span || reports.any(|it| it.has_long_span),
            map: topology.map.clone(),
            is_resharding: self.health.is_resharding,
            stable: self.health.stable,
        })
    }

    /// True if this home's roster has three or more voters, and two owners of each shard.
    pub fn is_protected(&self) -> bool {
        let record = self
            .election()
            .filter(|_| self.office.is_some())
            .map(Election::record);
        record
            .zip(self.peers.topology())
            .is_some_and(|(record, topology)| {
                let owners = |shard| {
                    let members = record.roster.members.intersection(&record.former.members);
                    members
                        .filter(|it| topology.map.is_owner(Member::new(it.address), shard))
                        .count()
                };
                record.roster.voters().count() >= 3
                    && topology.map.shards().all(|it| owners(it) >= 2)
            })
    }

    /// True once each dial to another site has succeeded or failed, and each node that it has
    /// reached has sent its report. After a pause, the dials take a moment to begin.
    pub fn has_tried_other_sites(&self, now: Millis) -> bool {
        let version = |node| self.peers.topology()?.version_for(node);
        self.peers.outsiders().all(|(node, _)| {
            self.peers.report_of(node).is_some()
                || !self.health.dialling.contains(&node)
                    && !self.pauses.is_waking(now)
                    && version(node).is_none_or(|it| it < PROTOCOL)
        })
    }

    /// True if the roster lists all nodes whose writes this home has gathered, apart from those that
    /// cannot join.
    pub fn have_sources_joined(&self) -> bool {
        let Some(((_, accession), record)) = self.accession().zip(self.record()) else {
            return true;
        };
        accession.sources.iter().all(|source| {
            let report = self.peers.report_of(source.address);
            record.lists(*source)
                || report.is_none_or(|it| {
                    it.run != source.run
                        || matches!(it.condition, Condition::Stopping | Condition::SlowDisk)
                })
        })
    }

    /// True if a stop of this node would leave its site without a home, or its shard without an
    /// owner on the roster, although a node that could take its place runs and stays.
    pub fn awaits_replacement(&self, now: Millis) -> bool {
        let Some((record, topology)) = self.record().zip(self.peers.topology()) else {
            return false;
        };
        let shard_of = |node| topology.map.range_of(Member::new(node));
        let staying = || {
            let nodes = self.peers.nodes_of(self.site(), now);
            nodes.filter(|(_, it)| it.condition != Condition::Stopping)
        };
        let lacks_member = |is_wanted: &dyn Fn(Address) -> bool| {
            let mut wanted = staying().filter(|it| is_wanted(it.0)).peekable();
            wanted.peek().is_some() && !wanted.any(|(node, it)| is_listed(record, node, it))
        };
        let own = shard_of(topology.own_address);
        self.is_on_roster()
            && self.home_of(self.site()).is_some()
            && (lacks_member(&|_| true) || lacks_member(&|it| own.is_some() && shard_of(it) == own))
    }

    /// True once a stopping node is neither the home nor on the roster, or cannot get there.
    pub fn has_left(&self) -> bool {
        let Some(record) = self.record() else {
            return true;
        };
        let is_staying = |it: &SiteReport| it.condition != Condition::Stopping;
        let mut members = self.peers.linked();
        let has_heir = members.any(|(node, it)| is_staying(it) && is_listed(record, node, it));
        let is_member = record.members().any(|it| it == self.own());
        !has_heir || !is_member && self.peers.home_of(self.site()).is_some()
    }

    /// Returns the member of the roster to which this home would hand over. It must be healthy,
    /// unless this node is stopping.
    fn heir(&self) -> Option<Address> {
        let record = self.record()?;
        let is_stopping = self.report.condition == Condition::Stopping;
        let heirs = self.peers.linked().filter(|(node, it)| {
            (it.condition == Condition::Healthy
                || is_stopping && it.condition == Condition::SlowDisk)
                && is_listed(record, *node, it)
        });
        let best = heirs.min_by_key(|(_, it)| it.condition != Condition::Healthy);
        best.map(|it| it.0)
    }

    /// True if `node` is a healthy node of this site, and gets the pushes of this home and of its
    /// own shard's serving owner. Any other node would hold up replies as soon as it had joined.
    fn can_keep_pace(&self, node: Voter) -> bool {
        let report = self.peers.report_of(node.address);
        let Some((report, topology)) = report.zip(self.peers.topology()) else {
            return false;
        };
        let range = topology.map.range_of(Member::new(node.address));
        let owner = range.and_then(|it| self.serving_owners()?.of(it.shard(), &topology.map));
        let writers: BTreeSet<_> = owner.into_iter().chain([topology.own_address]).collect();
        report.run == node.run
            && report.member.site == *self.site()
            && report.condition == Condition::Healthy
            && self.health.steady.contains(&node.address)
            && (&writers & &self.peers.site_nodes()).is_subset(&report.steady)
    }

    /// Returns how suitable `node` is as a serving owner, or `None` if it must not be one.
    fn rank(&self, node: Address, is_inside: bool) -> Option<OwnerRank> {
        let topology = self.peers.topology()?;
        if node == topology.own_address {
            return Some(OwnerRank::Home);
        }
        let report = self.peers.report_of(node);
        let members = &self.record()?.roster.members;
        let is_member = members
            .iter()
            .any(|it| it.address == node && report.is_none_or(|report| report.run == it.run));
        match report.map(|it| it.condition) {
            Some(Condition::Stopping) => Some(OwnerRank::Stopping),
            Some(Condition::Healthy) | None if is_member => Some(OwnerRank::Member),
            _ if is_member => Some(OwnerRank::UnfitMember),
            _ if is_inside || !topology.is_reachable(node) => None,
            Some(Condition::Healthy) | None if self.health.steady.contains(&node) => {
                Some(OwnerRank::Outside)
            }
            _ => Some(OwnerRank::UnfitOutside),
        }
    }
}

/// True if `record` lists the process that has sent `report` from `address`.
fn is_listed(record: &RosterRecord, address: Address, report: &SiteReport) -> bool {
    record.lists(Voter {
        address,
        run: report.run,
    })
}
