//! The failed attempts of one call: they decide which nodes are left, and which error ends the call.

use crate::cluster::Cluster;
use crate::connection::FailureKind;
use crate::error::{Error, Fate};
use crate::request::OperationKind;
use crate::response::{Refusal, Setback};

#[derive(Debug)]
pub(crate) struct Failures<'a> {
    cluster: &'a Cluster,
    kind: OperationKind,
    /// Whether the write took effect in any attempt so far. Unused for a read.
    write: Fate,
    nodes: Vec<NodeFailures>,
    timeouts: usize,
}

#[derive(Debug, Default)]
struct NodeFailures {
    /// The node's latest response.
    response: Option<String>,
    /// The reason why the latest attempt got no response; `None` if it got one.
    silence: Option<String>,
    /// The reason why the call does not try this node again.
    exclusion: Option<Exclusion>,
}

#[derive(Debug)]
enum Exclusion {
    Full(Refusal),
    Undeliverable(String),
}

impl NodeFailures {
    fn describe(&self) -> Option<String> {
        match (&self.response, &self.silence) {
            (Some(response), Some(silence)) => Some(format!("{response}, then {silence}")),
            (response, silence) => response.clone().or_else(|| silence.clone()),
        }
    }
}

impl<'a> Failures<'a> {
    pub(crate) fn new(cluster: &'a Cluster, kind: OperationKind) -> Self {
        Self {
            cluster,
            kind,
            write: Fate::DidNotHappen,
            nodes: (0..cluster.len()).map(|_| <_>::default()).collect(),
            timeouts: 0,
        }
    }

    pub(crate) fn timeouts(&self) -> usize {
        self.timeouts
    }

    /// False for every node once a conditional write may have been applied.
    pub(crate) fn may_try(&self, node: usize) -> bool {
        !self.is_in_doubt() && self.nodes[node].exclusion.is_none()
    }

    fn is_in_doubt(&self) -> bool {
        self.kind == OperationKind::ConditionalWrite && self.write > Fate::DidNotHappen
    }

    pub(crate) fn has_untried_besides(&self, node: usize) -> bool {
        let is_untried = |it: &NodeFailures| it.describe().is_none();
        let mut nodes = self.nodes.iter().enumerate();
        nodes.any(|(other, failures)| other != node && is_untried(failures))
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
        let response = match setback {
            Setback::Unsendable(reason) => {
                return Err(Error::Input(format!("cannot build the request: {reason}")));
            }
            Setback::Refused(refusal) => return Err(self.refused(node, &refusal)),
            Setback::NoResponse(failure) => {
                self.timeouts += usize::from(failure.kind == FailureKind::Timeout);
                if failure.kind != FailureKind::Idle {
                    self.cluster.failed(node);
                }
                // An attempt that the deadline cut short says nothing new about the node.
                if !is_late || failures.describe().is_none() {
                    failures.silence = Some(failure.reason);
                }
                return Ok(());
            }
            Setback::Transient { reason, .. } => reason,
            Setback::Full(refusal) => {
                let response = format!("{} {}", refusal.status, refusal.reason);
                failures.exclusion = Some(Exclusion::Full(refusal));
                response
            }
            Setback::Undeliverable(reason) => {
                failures.exclusion = Some(Exclusion::Undeliverable(reason.clone()));
                reason
            }
        };
        (failures.response, failures.silence) = (Some(response), None);
        self.cluster.failed(node);
        Ok(())
    }

    /// Returns the error of a call that no node has served.
    pub(crate) fn into_error(self) -> Error {
        let nodes = self.nodes.iter().enumerate();
        let mut exclusions = nodes.filter_map(|(node, it)| Some((node, it.exclusion.as_ref()?)));
        let is_hopeless = exclusions.clone().count() == self.nodes.len();
        let full = exclusions
            .clone()
            .find(|(_, it)| matches!(it, Exclusion::Full(_)));
        match full.or_else(|| exclusions.next()) {
            Some((node, Exclusion::Full(refusal))) if !self.is_in_doubt() => {
                self.refused(node, refusal)
            }
            Some((node, Exclusion::Undeliverable(reason))) if is_hopeless => Error::Undeliverable {
                node: self.cluster.address(node).to_string(),
                reason: reason.clone(),
                write: self.fate(),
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

    fn no_answer(&self) -> Error {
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
