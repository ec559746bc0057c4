//! Judges whether a site (region) is protected, and what would make it so.
//!
//! A protected site stays one Redis through any one failure. Its roster then has three or more
//! voters, and two owners of each shard. Only the site's home knows the roster, so the verdict is
//! the home's. This module adds the remedy, from the sites and shards of all members.
//!
//! A member that sends no report has an unknown site, so a remedy that names one is conditional.

use std::fmt;

use super::finding::Finding;
use super::gauges::Gauges;
use super::home_groups::HomeGroup;
use super::snapshot::{ClusterSnapshot, ReplicaSnapshot, shards};
use crate::core::id::Address;
use crate::prose::{pluralize, short_list};

const VOTERS_MIN: usize = 3;
const OWNERS_MIN: usize = 2;

/// The roster of a site, as its home reports it.
#[derive(Debug)]
pub(crate) struct RosterStatus<'a> {
    /// The site's nodes that have all its acknowledged writes.
    pub(crate) members: &'a [Address],
    /// The node outside the site that also votes.
    pub(crate) witness: Option<Address>,
    /// The nodes that were absent when a last resort chose a home, and have not returned.
    pub(crate) absent: &'a [Address],
    /// The step that would protect the site. `None` if it is protected.
    pub(crate) remedy: Option<Remedy>,
}

/// The step that would protect a site.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// These nodes of the site run, but are not on the roster.
    AwaitMembers(Vec<Address>),
    /// These nodes reach the home only through a third node, and so cannot join the roster.
    RestoreLinks(Vec<Address>),
    /// The site has two nodes, and none of these nodes of other sites is its witness yet.
    AwaitWitness(Vec<Address>),
    /// The roster suffices, but the home has not confirmed that yet.
    AwaitHome,
    /// Any of these members, which send no report, would be the third voter.
    StartVoter(Vec<Address>),
    /// These members send no report, and would suffice if they belong to the site.
    StartMembers(Vec<Address>),
    /// The site has two nodes, and no other site has one that can be its witness.
    AddVoter,
    /// The site needs this many more nodes.
    AddNodes(usize),
    /// The site has fewer than two owners of these shards, and lacks `nodes` nodes for them.
    AddOwners { shards: Vec<String>, nodes: usize },
}

impl Remedy {
    /// True if the nodes that run are enough, so that the site should soon be protected.
    pub(super) fn is_wait(&self) -> bool {
        matches!(
            self,
            Self::AwaitMembers(_) | Self::AwaitWitness(_) | Self::AwaitHome
        )
    }

    /// True if the cluster's present members could protect the site.
    fn needs_no_change(&self) -> bool {
        self.is_wait()
            || matches!(
                self,
                Self::RestoreLinks(_) | Self::StartVoter(_) | Self::StartMembers(_)
            )
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = |nodes: usize| pluralize(nodes as u64, "node");
        match self {
            Self::AwaitMembers(nodes) => {
                write!(f, "wait for {} to join the roster", short_list(nodes))
            }
            Self::RestoreLinks(nodes) => {
                write!(f, "restore the home's link to {}", short_list(nodes))
            }
            Self::AwaitWitness(nodes) => write!(f, "wait for {} to be its witness", any_of(nodes)),
            Self::AwaitHome => f.write_str("wait for the home to confirm the roster"),
            Self::StartVoter(nodes) => write!(f, "start {}", any_of(nodes)),
            Self::StartMembers(nodes) => match nodes[..] {
                [node] => write!(f, "start {node}, if it belongs to the site"),
                _ => write!(f, "start {}, if they belong to the site", short_list(nodes)),
            },
            Self::AddVoter => f.write_str(
                "add a third node to the site, or a node in another site as its witness",
            ),
            Self::AddNodes(nodes) => write!(f, "add {} to the site", count(*nodes)),
            Self::AddOwners { shards, nodes } => {
                write!(f, "give it two owners of {}, by ", short_list(shards))?;
                if *nodes > 0 {
                    write!(f, "adding {} to the site and then ", count(*nodes))?;
                }
                f.write_str("running causet reshard")
            }
        }
    }
}

fn any_of(nodes: &[Address]) -> String {
    match nodes {
        [node] => node.to_string(),
        _ => format!("one of {}", short_list(nodes)),
    }
}

impl<'a> RosterStatus<'a> {
    /// Returns `None` if no node of the site reports a roster: the site has no home, its home has
    /// not responded, or it runs 0.7.0. Of several homes, the one that most nodes use counts.
    pub(crate) fn of(cluster: &'a ClusterSnapshot, site: &HomeGroup) -> Option<Self> {
        let followers = |it: &&ReplicaSnapshot| site.homes.get(&it.address).map(Vec::len);
        let home = cluster
            .flagged(|it| it.is_redis_protected.is_some())
            .filter(|it| site.nodes.contains(&it.address))
            .max_by_key(followers)?;
        let home = &home.gauges;
        Some(Self {
            members: &home.redis_roster,
            witness: home.redis_witness,
            absent: &home.redis_absent_nodes,
            remedy: (home.is_redis_protected == Some(false))
                .then(|| remedy(cluster, &site.nodes, home)),
        })
    }

    /// Reports the writes that may be missing, and a lack of protection that the cluster's present
    /// members could end.
    pub(super) fn problems(&self, site: &str) -> Vec<Finding> {
        let mut problems = Vec::new();
        if !self.absent.is_empty() {
            let absent = short_list(self.absent);
            problems.push(Finding::new(
                format!(
                    "site {site} may lack acknowledged writes, because its home was chosen \
                     without {absent}"
                ),
                "start each with its data to get those writes back, or run causet forget for a \
                 node that is lost",
            ));
        }
        if let Some(remedy) = self.remedy.as_ref().filter(|it| it.needs_no_change()) {
            problems.push(Finding::new(
                format!(
                    "site {site} is not protected, so a failure can stop its Redis commands or \
                     lose their writes"
                ),
                remedy.to_string(),
            ));
        }
        problems
    }
}

/// Returns the least step that would protect the site whose responding nodes are `nodes`.
fn remedy(cluster: &ClusterSnapshot, nodes: &[Address], home: &Gauges) -> Remedy {
    let outside = |flag| {
        cluster
            .flagged(flag)
            .filter(|it| !nodes.contains(&it.address))
    };
    let witnesses = outside(|it| it.has_redis_home.is_some());
    let witnesses: Vec<_> = witnesses.map(|it| it.address).collect();
    let silent = || outside(Gauges::is_empty);
    let has_voters = |count: usize| {
        let has_witness = count.is_multiple_of(2) && !witnesses.is_empty();
        count + usize::from(has_witness) >= VOTERS_MIN
    };
    let has_owners = short_shards(cluster, nodes).is_empty();
    if has_owners && has_voters(nodes.len()) {
        let mut awaited = nodes.to_vec();
        awaited.retain(|it| !home.redis_roster.contains(it));
        let mut unlinked = awaited.clone();
        unlinked.retain(|it| home.redis_detours.contains(it));
        return if !unlinked.is_empty() {
            Remedy::RestoreLinks(unlinked)
        } else if !awaited.is_empty() {
            Remedy::AwaitMembers(awaited)
        } else if nodes.len() < VOTERS_MIN && home.redis_witness.is_none() {
            Remedy::AwaitWitness(witnesses)
        } else {
            Remedy::AwaitHome
        };
    }
    if has_owners {
        let silent: Vec<_> = silent().map(|it| it.address).collect();
        return if silent.is_empty() {
            Remedy::AddVoter
        } else {
            Remedy::StartVoter(silent)
        };
    }
    let silent = silent().filter(|it| may_belong(it, home));
    let silent: Vec<_> = silent.map(|it| it.address).collect();
    let possible = [nodes, &silent].concat();
    let shards = short_shards(cluster, &possible);
    if shards.is_empty() && has_voters(possible.len()) {
        return Remedy::StartMembers(silent);
    }
    let needed = OWNERS_MIN * cluster.shard_count as usize;
    if cluster.is_sharded() && !shards.is_empty() {
        let nodes = needed.saturating_sub(possible.len());
        return Remedy::AddOwners { shards, nodes };
    }
    let needed = if has_voters(OWNERS_MIN) {
        OWNERS_MIN
    } else {
        VOTERS_MIN
    };
    Remedy::AddNodes(needed.saturating_sub(possible.len()).max(1))
}

/// True unless the zones show that a member without a report is outside the site of `home`. They do
/// so only where they are named after the sites.
fn may_belong(member: &ReplicaSnapshot, home: &Gauges) -> bool {
    home.zone != home.redis_site || member.zone.is_none() || member.zone == home.zone
}

/// Returns the shards that have fewer than two owners among `nodes`.
fn short_shards(cluster: &ClusterSnapshot, nodes: &[Address]) -> Vec<String> {
    let short = shards(cluster).filter(|(_, owners)| {
        let own = owners.iter().filter(|it| nodes.contains(&it.address));
        own.count() < OWNERS_MIN
    });
    short.map(|(shard, _)| shard).collect()
}
