//! What the answers of all replicas say together.

use super::look::{Answers, Told};
use super::metrics::Metrics;
use super::reach::{Lack, now_ms};
use super::verdict::{Problem, problems, warnings};
use crate::cli::ask::{Member, Standing};
use crate::core::id::Address;

/// All that was found out.
#[derive(Debug)]
pub(super) struct Found {
    /// Who was asked first.
    pub(super) asked: Address,
    /// All that belong to the cluster, sorted.
    pub(super) replicas: Vec<Replica>,
    /// How many shards there are.
    pub(super) shards: u32,
    /// Who still copies keys, if anybody does.
    pub(super) copying: Option<String>,
    /// Whether nobody but the first one could be asked from here, though others are up.
    pub(super) from_afar: bool,
    /// How old what all replicas have is at most, in seconds, as the first one knows.
    pub(super) stable_age: Option<u64>,
    /// What is not well, the worst first.
    pub(super) problems: Vec<Problem>,
    /// Conditions that deserve attention but leave the cluster well.
    pub(super) warnings: Vec<Problem>,
}

/// One replica, as far as it is known.
#[derive(Debug)]
pub(super) struct Replica {
    pub(super) address: Address,
    pub(super) state: State,
    /// What it keeps.
    pub(super) shard: Option<String>,
    /// Seconds since it was missed, by those who wait for it.
    pub(super) missed_for: Option<u64>,
    /// What it has said of itself; empty if it could not be asked.
    pub(super) metrics: Metrics,
    /// What it lacks of what others have.
    pub(super) lack: Option<Lack>,
    /// Others whom it does not see, though they serve clients.
    pub(super) does_not_see: Vec<Address>,
    /// Another replica that has the same writes and other values.
    pub(super) contradicts: Option<Address>,
}

/// How a replica is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum State {
    /// It serves clients.
    Up,
    /// It lives, and says why it serves nobody.
    NotReady(String),
    /// Others see it, and it cannot be asked from here.
    SeenByOthers,
    /// It belongs to the view, and does not answer.
    Silent,
    /// It is in no view.
    Down,
}

impl Found {
    /// Whether any replica keeps less than all keys.
    pub(super) fn is_sharded(&self) -> bool {
        self.shards > 1 || self.replicas.iter().any(|replica| replica.shard.is_none())
    }
}

impl From<Answers> for Found {
    fn from(mut answers: Answers) -> Self {
        let Standing {
            this_node: own,
            shard_count,
            settled,
            ..
        } = &answers.standing;
        let (asked, shards) = (own.socket_address, *shard_count);
        let copying = (!settled).then(|| answers.standing.progress());
        let members = answers.standing.nodes.iter();
        let mut replicas: Vec<_> = members.map(|member| answers.replica(member)).collect();
        let own = answers.of(asked);
        let stable_age = own.and_then(|own| own.metrics.of("causet_stable_age_seconds"));
        for (replica, told) in replicas.iter_mut().zip(&mut answers.told) {
            if let Some(told) = told.take() {
                (replica.metrics, replica.lack) = (told.metrics, told.lack);
            }
        }
        let seen = |replica: &Replica| replica.state == State::SeenByOthers;
        let answer = |replica: &Replica| matches!(replica.state, State::Up | State::NotReady(_));
        let mut others = replicas.iter().filter(|replica| replica.address != asked);
        let mut found = Self {
            asked,
            shards,
            copying,
            from_afar: replicas.iter().any(seen) && !others.any(answer),
            stable_age,
            problems: Vec::new(),
            warnings: Vec::new(),
            replicas,
        };
        found.problems = problems(&found);
        found.warnings = warnings(&found);
        found
    }
}

impl Answers {
    /// What the replica at this address has said, if it did.
    pub(super) fn of(&self, address: Address) -> Option<&Told> {
        let mut all = self.standing.nodes.iter().zip(&self.told);
        let (_, told) = all.find(|(member, _)| member.socket_address == address)?;
        told.as_ref()
    }

    /// Without what is taken over as it was said.
    fn replica(&self, member: &Member) -> Replica {
        let address = member.socket_address;
        let own = self.of(address);
        let nodes = own.iter().flat_map(|own| &own.standing.nodes);
        let serves = |node: &Member| {
            let told = self.of(node.socket_address);
            told.is_some_and(|told| told.refusal.is_none())
        };
        let unseen = nodes.filter(|node| !node.up && serves(node));
        let unseen = unseen.map(|it| it.socket_address);
        Replica {
            address,
            state: self.state(member),
            shard: member.shard_id.clone(),
            missed_for: self.missed_for(address),
            metrics: Metrics::default(),
            lack: None,
            does_not_see: unseen.filter(|it| *it != address).collect(),
            contradicts: self.contradicts(address),
        }
    }

    fn state(&self, member: &Member) -> State {
        let own = self.of(self.standing.this_node.socket_address);
        let peer = member.socket_address.to_string();
        let link = own.and_then(|own| own.metrics.labelled("causet_link_state", "peer", &peer));
        match self.of(member.socket_address) {
            Some(Told { refusal: None, .. }) => State::Up,
            Some(Told {
                refusal: Some(why), ..
            }) => State::NotReady(why.clone()),
            None if member.up && link == Some(2) => State::SeenByOthers,
            None if member.up => State::Silent,
            None => State::Down,
        }
    }

    /// By whoever has missed it first.
    fn missed_for(&self, address: Address) -> Option<u64> {
        const FAMILY: &str = "causet_member_missed_timestamp_seconds";
        let (all, address) = (self.told.iter().flatten(), address.to_string());
        let since = all.filter_map(|told| told.metrics.labelled(FAMILY, "member", &address));
        Some((now_ms() / 1_000).saturating_sub(since.min()?))
    }

    fn contradicts(&self, address: Address) -> Option<Address> {
        let steady = |address| {
            // One that was forgotten lacks writes that have left the others' clocks.
            let serving = self.of(address).filter(|told| told.refusal.is_none());
            let told = serving.filter(|told| told.unchanged);
            told.and_then(|told| told.digest.as_ref())
        };
        let digest = steady(address)?;
        let mut others = self.standing.nodes.iter().map(|it| it.socket_address);
        others.find(|other| steady(*other).is_some_and(|other| digest.contradicts(other)))
    }
}
