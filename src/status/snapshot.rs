//! Combines the responses of all members into one description of the cluster.

use super::digest::{Digest, Lag};
use super::gauges::Gauges;
use super::links::{Link, LinkState};
use super::report::{CopyProgress, CredentialFailure, MemberStatus, NodeReport, Readiness};
use super::responses::ClusterResponses;
use crate::core::id::Address;
use crate::prose::pluralize;

/// The state of a cluster at one moment.
#[derive(Debug)]
pub(crate) struct ClusterSnapshot {
    /// The node that was queried first, and that supplied the list of members.
    pub(crate) selected: Address,
    /// All members, sorted by address.
    pub(crate) replicas: Vec<ReplicaSnapshot>,
    pub(crate) shard_count: u32,
    /// The progress of the current reshard, or `None` if no reshard is in progress.
    pub(crate) copy_progress: Option<CopyProgress>,
    /// True if other members are up, but this machine can reach only the node in `selected`.
    pub(crate) only_selected_is_reachable: bool,
    /// The age, in seconds, of the stable watermark at the node in `selected`. All replicas have
    /// all writes that are older than this.
    pub(crate) stable_age_s: Option<u64>,
    /// The time of the snapshot by this machine's clock, in milliseconds since the Unix epoch.
    pub(crate) now_ms: u64,
}

/// The state of one member.
#[derive(Debug)]
pub(crate) struct ReplicaSnapshot {
    pub(crate) address: Address,
    pub(crate) state: ReplicaState,
    /// True if the cluster has automatically stopped waiting for the member, and the member has not
    /// returned.
    pub(crate) is_away: bool,
    /// True if the member's watermark is old and did not advance while the status was gathered.
    pub(crate) is_stalled: bool,
    /// The shard that the member owns, or `None` if it owns none.
    pub(crate) shard: Option<String>,
    /// How many seconds ago a peer first lost contact with this member. `None` if no peer has lost
    /// contact.
    pub(crate) missing_for_s: Option<u64>,
    /// The member's own figures. Empty if the member did not respond.
    pub(crate) gauges: Gauges,
    /// The member's zone. `None` if the member has no zone, or if neither the member nor a peer has
    /// reported that zone.
    pub(crate) zone: Option<String>,
    /// How far the member is behind the other replicas, or `None` if it is missing no write.
    pub(crate) lag: Option<Lag>,
    /// The members that serve clients but are missing from this member's view.
    pub(crate) unseen_peers: Vec<Address>,
    /// A replica that has applied the same writes but holds different values, if there is one.
    pub(crate) diverges_from: Option<Address>,
    /// True if the member serves clients but sent no readable digest. `lag` and `diverges_from` are
    /// then unknown.
    pub(crate) lacks_digest: bool,
    /// The member's summary of its writes and values, or `None` if it sent none.
    pub(crate) digest: Option<Digest>,
    /// The reason why a command's credentials fail at the member's address.
    pub(crate) denial: Option<CredentialFailure>,
}

/// Whether a member is reachable and serves clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReplicaState {
    /// The member serves clients.
    Up,
    /// The member responds but refuses clients, for the given reason.
    NotReady(String),
    /// The member has sent no report, but the node that listed the members considers the member up.
    /// In addition, either that node has a healthy link to the member, or the member has responded
    /// by rejecting the command's credentials.
    UpButUnreachable,
    /// The member does not respond. The node that listed the members still has this member in its
    /// view, but has no healthy link to the member.
    Silent,
    /// The member does not respond, and the node that listed the members considers this member
    /// down.
    Down,
}

impl ReplicaSnapshot {
    /// Stores the member's gauges, and the zone that they name.
    pub(crate) fn set_gauges(&mut self, gauges: Gauges) {
        self.zone.clone_from(&gauges.zone);
        self.gauges = gauges;
    }

    /// True if the member has reported its zone, or has reported that it has no zone.
    pub(crate) fn is_zone_known(&self) -> bool {
        self.zone.is_some() || !self.gauges.is_empty()
    }

    pub(super) fn is_disk_hung(&self) -> bool {
        self.gauges.is_disk_hung
    }

    /// True if the member is down. A member that is away (the cluster has stopped waiting for it)
    /// also counts as down, unless the member has reported a hung disk.
    pub(crate) fn is_down(&self) -> bool {
        self.state == ReplicaState::Down || (self.is_away && !self.is_disk_hung())
    }
}

impl ClusterSnapshot {
    /// Returns the members that have reported that they serve clients.
    pub(super) fn serving(&self) -> impl Iterator<Item = &ReplicaSnapshot> {
        self.replicas
            .iter()
            .filter(|it| it.state == ReplicaState::Up)
    }

    /// Returns the members for whose gauges the predicate `flag` is true.
    pub(super) fn flagged(
        &self,
        flag: fn(&Gauges) -> bool,
    ) -> impl Iterator<Item = &ReplicaSnapshot> {
        self.replicas.iter().filter(move |it| flag(&it.gauges))
    }

    /// Returns the summary line for a healthy cluster, such as "3 of 3 replicas are up and agree".
    pub(crate) fn summary(&self) -> String {
        let all = self.replicas.len();
        let state = if all == 1 {
            "is up"
        } else {
            "are up and agree"
        };
        format!("{all} of {} {state}", pluralize(all as u64, "replica"))
    }

    /// True if the cluster has several shards, or if some member owns no shard.
    pub(crate) fn is_sharded(&self) -> bool {
        self.shard_count > 1 || self.replicas.iter().any(|replica| replica.shard.is_none())
    }

    /// Combines the responses. `now_ms` is the present time, in milliseconds since the Unix epoch.
    pub(crate) fn new(responses: &ClusterResponses, now_ms: u64) -> Self {
        let status = &responses.status;
        let selected = status.own_address();
        let selected_links = responses.report(selected).map(|it| &it.gauges.links[..]);
        let selected_links = selected_links.unwrap_or_default();
        let members = status.members.iter();
        let mut replicas: Vec<_> = members
            .map(|member| describe(responses, member, selected_links, now_ms))
            .collect();
        let stalled = responses.stalled_members();
        for replica in &mut replicas {
            replica.is_stalled = stalled.contains(&replica.address);
        }
        let stable_age_s = responses
            .report(selected)
            .and_then(|report| report.gauges.stable_age_s);
        let is_unreachable = |it: &ReplicaSnapshot| it.state == ReplicaState::UpButUnreachable;
        let responds =
            |it: &ReplicaSnapshot| matches!(it.state, ReplicaState::Up | ReplicaState::NotReady(_));
        let mut others = replicas.iter().filter(|it| it.address != selected);
        Self {
            selected,
            shard_count: status.shard_count,
            copy_progress: copy_progress(responses),
            only_selected_is_reachable: replicas.iter().any(is_unreachable)
                && !others.any(responds),
            stable_age_s,
            now_ms,
            replicas,
        }
    }
}

/// Returns the progress of a reshard as the selected node sees it, or `None` if there is no
/// reshard. The result includes the unreachable members that any live node is waiting for.
fn copy_progress(responses: &ClusterResponses) -> Option<CopyProgress> {
    let mut progress = CopyProgress::of(&responses.status);
    let up = responses.status.members.iter().filter(|it| it.up);
    for report in up.filter_map(|it| responses.report(it.address)) {
        progress.awaited.extend(report.status.awaited());
        progress.is_pending |= report.status.pending;
    }
    (progress.is_pending || !responses.status.settled).then_some(progress)
}

/// Returns the snapshot of one member.
fn describe(
    responses: &ClusterResponses,
    member: &MemberStatus,
    selected_links: &[Link],
    now_ms: u64,
) -> ReplicaSnapshot {
    let address = member.address;
    let report = responses.report(address);
    let peers = report.iter().flat_map(|report| &report.status.members);
    let unseen = peers.filter(|peer| !peer.up).map(|peer| peer.address);
    let is_serving = |peer| responses.report(peer).is_some_and(NodeReport::is_serving);
    let missing_since_s = missing_since_s(responses, address);
    let mut replica = ReplicaSnapshot {
        address,
        state: state(responses, member, selected_links),
        is_away: member.away,
        is_stalled: false,
        shard: member.shard_id.clone(),
        missing_for_s: missing_since_s.map(|since| (now_ms / 1_000).saturating_sub(since)),
        gauges: Gauges::default(),
        zone: None,
        lag: responses
            .members
            .get(&address)
            .and_then(|it| it.lag.clone()),
        unseen_peers: unseen
            .filter(|peer| *peer != address && is_serving(*peer))
            .collect(),
        diverges_from: diverging_peer(responses, address),
        lacks_digest: report.is_some_and(NodeReport::lacks_digest),
        digest: report.and_then(|it| it.digest.clone()),
        denial: responses.denials.get(&address).cloned(),
    };
    replica.set_gauges(report.map_or_default(|it| it.gauges.clone()));
    if report.is_none() {
        let mut reports = responses.reports();
        replica.zone = reports.find_map(|it| it.status.member(address)?.zone.clone());
    }
    replica
}

fn state(
    responses: &ClusterResponses,
    member: &MemberStatus,
    selected_links: &[Link],
) -> ReplicaState {
    let link = selected_links.iter().find(|it| it.peer == member.address);
    let is_steady = link.is_some_and(|link| link.state == LinkState::Steady);
    let is_denying = responses.denials.contains_key(&member.address);
    match responses.report(member.address).map(|it| &it.readiness) {
        Some(Readiness::Ready) => ReplicaState::Up,
        Some(Readiness::NotReady(reason)) => ReplicaState::NotReady(reason.clone()),
        None if member.up && (is_steady || is_denying) => ReplicaState::UpButUnreachable,
        None if member.up => ReplicaState::Silent,
        None => ReplicaState::Down,
    }
}

/// Returns the earliest Unix time, in seconds, at which a peer lost contact with `address`.
fn missing_since_s(responses: &ClusterResponses, address: Address) -> Option<u64> {
    let reports = responses.reports();
    let times = reports.filter_map(|it| it.gauges.missed_since_s.get(&address).copied());
    times.min()
}

/// Returns a replica that has the same writes as the one at `address`, but different values.
fn diverging_peer(responses: &ClusterResponses, address: Address) -> Option<Address> {
    let comparable_digest = |address| {
        // A forgotten replica serves no clients and is skipped: it may be missing writes that the
        // other digests' clocks no longer list, which would look like divergence.
        let member = responses.members.get(&address);
        let member = member.filter(|it| it.report.is_serving() && it.is_unchanged);
        member?.report.digest.as_ref()
    };
    let digest = comparable_digest(address)?;
    let mut peers = responses.status.members.iter().map(|it| it.address);
    peers.find(|peer| comparable_digest(*peer).is_some_and(|other| digest.diverges_from(other)))
}

/// Returns the ID and the owners of each shard. A shard has no owners if the cluster has forgotten
/// (stopped waiting for) all of the shard's owners. The result includes such shards.
pub(crate) fn shards(
    cluster: &ClusterSnapshot,
) -> impl Iterator<Item = (String, Vec<&ReplicaSnapshot>)> {
    (0..cluster.shard_count).map(|number| {
        let shard = format!("s{number}");
        let owns = |replica: &&ReplicaSnapshot| replica.shard.as_ref() == Some(&shard);
        let owners = cluster.replicas.iter().filter(owns).collect();
        (shard, owners)
    })
}
