//! The failed attempts of one call: they decide which nodes are left, and which error ends the
//! call.

use crate::cluster::Cluster;
use crate::error::{Error, Fate, is_unsatisfied};
use crate::request::{IfMissing, OperationKind};
use crate::request_failure::{Failure, FailureKind};
use crate::response::{Refusal, Setback, Upgrade};

#[derive(Debug)]
pub(crate) struct Failures<'a> {
    cluster: &'a Cluster,
    kind: OperationKind,
    /// Whether the write took effect in any attempt so far. Unused for a read.
    write: Fate,
    nodes: Vec<NodeFailures>,
    timeouts: usize,
    /// For each node, whether it had lately failed to respond when the call began.
    silent_before: Vec<bool>,
    /// True if the call may skip a missing write.
    may_waive: bool,
}

#[derive(Debug, Default)]
struct NodeFailures {
    /// The node's latest response.
    response: Option<String>,
    /// The latest response, if it is not that of a node.
    foreign: Option<Refusal>,
    /// The nodes that the latest response asks to upgrade.
    outdated: Vec<String>,
    /// The reason why the latest attempt got no response; `None` if it got one.
    silence: Option<String>,
    /// True if an attempt got no response, other than on a connection that had been idle.
    was_unreachable: bool,
    /// The reason why the call does not try this node again.
    exclusion: Option<Exclusion>,
}

#[derive(Debug)]
enum Exclusion {
    Full(Refusal),
    Undeliverable(String),
    Denied(Refusal),
    Tls(String),
}

impl Exclusion {
    /// The exclusion with the lowest rank becomes the error of the call.
    fn rank(&self) -> u8 {
        match self {
            Self::Full(_) => 0,
            Self::Denied(_) => 1,
            Self::Tls(_) => 2,
            Self::Undeliverable(_) => 3,
        }
    }
}

impl NodeFailures {
    fn rejects_credentials(&self) -> bool {
        matches!(
            self.exclusion,
            Some(Exclusion::Denied(_) | Exclusion::Tls(_))
        )
    }

    /// True if the node is excluded, or was tried and has never responded.
    fn is_unpromising(&self) -> bool {
        self.exclusion.is_some() || (self.was_unreachable && self.response.is_none())
    }

    fn describe(&self) -> Option<String> {
        match (&self.response, &self.silence) {
            (Some(response), Some(silence)) => Some(format!("{response}, then {silence}")),
            (response, silence) => response.clone().or_else(|| silence.clone()),
        }
    }
}

impl<'a> Failures<'a> {
    pub(crate) fn new(cluster: &'a Cluster, kind: OperationKind, may_waive: bool) -> Self {
        Self {
            cluster,
            kind,
            write: Fate::DidNotHappen,
            nodes: (0..cluster.len()).map(|_| <_>::default()).collect(),
            timeouts: 0,
            silent_before: cluster.silent_nodes(),
            may_waive,
        }
    }

    pub(crate) fn timeouts(&self) -> usize {
        self.timeouts
    }

    /// True if the call may try the node now. A silent node waits until the others have been tried.
    pub(crate) fn is_next(&self, node: usize) -> bool {
        let is_better =
            |it: usize| !self.silent_before[it] && !self.has_tried(it) && self.may_try(it);
        self.may_try(node) && !(self.silent_before[node] && (0..self.nodes.len()).any(is_better))
    }

    /// False for every node once a write that must not be repeated may have been applied.
    fn may_try(&self, node: usize) -> bool {
        let is_left = self.nodes[node].exclusion.is_none();
        is_left && !self.is_in_doubt() && !self.blames_credentials() && !self.skips(node)
    }

    /// A call that can skip a write does not wait again for the nodes that had it.
    fn skips(&self, node: usize) -> bool {
        let failures = &self.nodes[node];
        let mut all = self.nodes.iter();
        self.may_waive
            && (self.silent_before[node] || failures.was_unreachable)
            && failures.response.is_none()
            && all.any(|it| it.response.as_deref().is_some_and(is_unsatisfied))
    }

    /// A call waives a dependency only after it has tried every node that has lately responded.
    pub(crate) fn if_missing(&self) -> IfMissing {
        if !self.may_waive {
            return IfMissing::Wait;
        }
        let silent = &self.silent_before;
        let tried = || self.nodes.iter().map(|it| it.describe().is_some());
        if tried().any(|it| it) && tried().zip(silent).all(|(tried, silent)| tried || *silent) {
            IfMissing::Waive
        } else {
            IfMissing::Refuse
        }
    }

    /// True if a node has rejected the credentials and no other node has shown that it might accept
    /// them. The call then ends without waiting for nodes that are down.
    fn blames_credentials(&self) -> bool {
        self.nodes.iter().any(NodeFailures::rejects_credentials)
            && self.nodes.iter().all(NodeFailures::is_unpromising)
    }

    /// Records that `node` has served the call. Only now does a denial count against another node:
    /// a request that all nodes deny must not change the order of nodes for other calls.
    pub(crate) fn served_by(&self, node: usize) {
        self.cluster.responded(node);
        for (other, failures) in self.nodes.iter().enumerate() {
            if matches!(failures.exclusion, Some(Exclusion::Denied(_))) {
                self.cluster.failed(other);
            }
        }
    }

    fn is_in_doubt(&self) -> bool {
        !self.kind.is_repeatable() && self.write > Fate::DidNotHappen
    }

    pub(crate) fn has_tried(&self, node: usize) -> bool {
        self.nodes[node].describe().is_some()
    }

    pub(crate) fn has_tried_any(&self) -> bool {
        (0..self.nodes.len()).any(|node| self.has_tried(node))
    }

    pub(crate) fn has_untried_besides(&self, node: usize) -> bool {
        (0..self.nodes.len()).any(|other| other != node && !self.has_tried(other))
    }

    /// Records a failed attempt. `is_late` is true if the deadline has passed. Returns an error if
    /// no other node could do better.
    pub(crate) fn record(
        &mut self,
        node: usize,
        setback: Setback,
        is_late: bool,
    ) -> Result<(), Error> {
        self.write = self.write.max(setback.write());
        let failures = &mut self.nodes[node];
        if !matches!(setback, Setback::NoResponse(_)) {
            failures.foreign = None;
            failures.outdated.clear();
        }
        let response = match setback {
            Setback::Unsendable(reason) => {
                return Err(Error::Input(format!("cannot build the request: {reason}")));
            }
            Setback::Rejected { key, cause, detail } => {
                return Err(Error::Rejected {
                    key,
                    cause,
                    detail,
                    write: self.write,
                });
            }
            Setback::Outdated(Upgrade { error, nodes }) => {
                let response = format!("503 {error}: {}", nodes.join(" "));
                failures.outdated = nodes;
                response
            }
            Setback::Refused(refusal) if refusal.is_from_node => {
                return Err(self.refused(node, &refusal));
            }
            // A proxy may be in the middle of a change, so its answer is only a failed attempt.
            // Its limits of size stay, but another node's proxy may have other limits.
            Setback::Refused(refusal) if !matches!(refusal.status, 413 | 414) => {
                let response = format!("{} {}", refusal.status, refusal.reason);
                failures.foreign = Some(refusal);
                response
            }
            Setback::Denied(refusal) => {
                failures.response = Some(format!("{} {}", refusal.status, refusal.reason));
                failures.exclusion = Some(Exclusion::Denied(refusal));
                failures.silence = None;
                return Ok(());
            }
            Setback::NoResponse(failure) if failure.kind == FailureKind::Tls => {
                failures.exclusion = Some(Exclusion::Tls(failure.reason.clone()));
                failure.reason
            }
            Setback::NoResponse(failure) => {
                self.record_silence(node, failure, is_late);
                return Ok(());
            }
            Setback::Transient { reason, .. } => reason,
            Setback::Full(refusal) | Setback::Refused(refusal) => {
                let response = format!("{} {}", refusal.status, refusal.reason);
                failures.exclusion = Some(Exclusion::Full(refusal));
                response
            }
            Setback::Undeliverable(reason) => {
                failures.exclusion = Some(Exclusion::Undeliverable(reason.clone()));
                reason
            }
        };
        failures.response = Some(response);
        failures.silence = None;
        self.cluster.failed(node);
        Ok(())
    }

    fn record_silence(&mut self, node: usize, failure: Failure, is_late: bool) {
        let failures = &mut self.nodes[node];
        self.timeouts += usize::from(failure.kind == FailureKind::Timeout);
        if failure.kind != FailureKind::Idle {
            failures.was_unreachable = true;
            self.cluster.failed(node);
        }
        // An attempt that the deadline cut short says nothing new about the node.
        if !is_late || failures.describe().is_none() {
            failures.silence = Some(failure.reason);
        }
    }

    /// Returns the error of a call that no node has served.
    pub(crate) fn into_error(self) -> Error {
        let nodes = self.nodes.iter().enumerate();
        let exclusions = nodes.filter_map(|(node, it)| Some((node, it.exclusion.as_ref()?)));
        let is_hopeless = exclusions.clone().count() == self.nodes.len();
        let decisive = exclusions.min_by_key(|(_, exclusion)| exclusion.rank());
        let Some((index, exclusion)) = decisive.filter(|_| !self.is_in_doubt()) else {
            return self.no_answer();
        };
        let node = self.cluster.address(index).to_string();
        let write = self.fate();
        match exclusion {
            Exclusion::Full(refusal) => self.refused(index, refusal),
            Exclusion::Denied(refusal) if self.blames_credentials() => Error::Denied {
                node,
                status: refusal.status,
                reason: refusal.reason.clone(),
                write,
            },
            Exclusion::Tls(reason) if self.blames_credentials() => Error::Tls {
                node,
                reason: reason.clone(),
                write,
            },
            Exclusion::Undeliverable(reason) if is_hopeless => Error::Undeliverable {
                node,
                reason: reason.clone(),
                write,
            },
            _ => self.no_answer(),
        }
    }

    fn refused(&self, node: usize, refusal: &Refusal) -> Error {
        Error::Refused {
            node: self.cluster.address(node).to_string(),
            status: refusal.status,
            reason: refusal.reason.clone(),
            write: self.fate(),
        }
    }

    fn needs_upgrade(&self) -> Option<Error> {
        let blocked = self.nodes.iter().find(|it| !it.outdated.is_empty())?;
        Some(Error::NeedsUpgrade {
            nodes: blocked.outdated.clone(),
            status: 503,
            write: self.write,
        })
    }

    /// Returns the need of an upgrade if there is one, or a proxy's refusal if nothing else has
    /// responded.
    fn no_answer(&self) -> Error {
        if let Some(error) = self.needs_upgrade().filter(|_| !self.is_in_doubt()) {
            return error;
        }
        let nodes = self.nodes.iter().enumerate();
        let mut responders = nodes.filter(|(_, it)| it.response.is_some());
        if !self.is_in_doubt()
            && responders.clone().all(|(_, it)| it.foreign.is_some())
            && let Some((
                node,
                NodeFailures {
                    foreign: Some(refusal),
                    ..
                },
            )) = responders.next()
        {
            return self.refused(node, refusal);
        }
        let describe = |(node, failures): (usize, &NodeFailures)| {
            let address = self.cluster.address(node);
            Some(format!("{address}: {}", failures.describe()?))
        };
        let mut said: Vec<String> = self.nodes.iter().enumerate().filter_map(describe).collect();
        if said.is_empty() {
            said.push("the deadline passed before any node was tried".to_owned());
        }
        let write = self.fate();
        Error::NoAnswer { write, said }
    }

    fn fate(&self) -> Option<Fate> {
        (self.kind != OperationKind::Read).then_some(self.write)
    }
}
