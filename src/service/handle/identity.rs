//! Checks that inbound peer messages are meant for this node and cluster, and reports rejected
//! messages in the log and the metrics.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::core::wire::envelope::{
    Direction, EnvelopeIdentity, OpenedPacket, RecentRejections, RejectedPeer, Rejection,
};
use crate::core::wire::link::HelloError;
use crate::metrics::Metrics;
use crate::service::error::PeerError;
use crate::service::log_limit::LogLimiter;
use crate::time::Uptime;
use crate::transport::LinkStream;
use crate::transport::handshake::{HandshakeError, OfferedLink};
use crate::transport::sealed::Sender;

/// Checks that peer messages are addressed to this node and its cluster. All clones share one
/// record of rejected messages.
#[derive(Debug, Clone)]
pub(in crate::service) struct IdentityCheck {
    identity: EnvelopeIdentity,
    metrics: Metrics,
    uptime: Uptime,
    refused_link_log: LogLimiter,
    reports: Arc<Mutex<Reports>>,
}

#[derive(Debug, Default)]
struct Reports {
    recent: RecentRejections,
    /// The rejected peers that currently appear in the `causet_peer_refused` metric.
    exported: BTreeSet<RejectedPeer>,
}

impl IdentityCheck {
    pub(super) fn new(identity: EnvelopeIdentity, metrics: Metrics, uptime: Uptime) -> Self {
        Self {
            identity,
            metrics,
            uptime,
            refused_link_log: LogLimiter::new(uptime),
            reports: Arc::default(),
        }
    }

    /// Checks that a peer's call is addressed to this node and cluster, and returns the call's
    /// payload.
    pub(in crate::service) fn open_call<'a>(&self, body: &'a [u8]) -> Result<&'a [u8], PeerError> {
        match self.identity.open(body)? {
            OpenedPacket::Accepted(payload) => Ok(payload),
            OpenedPacket::Rejected(rejection) => {
                self.report(&rejection, Direction::Inbound);
                Err(PeerError::Rejected(Box::new(rejection)))
            }
        }
    }

    /// Reads and checks the first handshake message of an inbound link. If the link is refused,
    /// logs the reason and returns `None`.
    pub(in crate::service) async fn open_link(
        &self,
        stream: Box<dyn LinkStream>,
    ) -> Option<OfferedLink> {
        match OfferedLink::read(stream, &self.identity).await {
            Ok(offered) => return Some(offered),
            Err(HandshakeError::Io(error)) => log::debug!("a link sent no hello: {error}"),
            Err(HandshakeError::Refused(HelloError::Rejected(rejection))) => {
                self.report(&rejection, Direction::Inbound);
            }
            Err(error) => {
                let malformed = &self.metrics.peer_messages_malformed;
                malformed.with_label_values(&["link"]).inc();
                self.log_refused_link("another node", &error);
            }
        }
        None
    }

    /// Logs why a link from `peer` was refused, unless such a line was logged recently.
    pub(in crate::service) fn log_refused_link(&self, peer: &str, error: &HandshakeError) {
        if self.refused_link_log.allows(None) {
            log::warn!("refused a link from {peer}: {error}");
        }
    }

    /// Updates the `causet_peer_refused` metric. The node calls this whenever its metrics are read,
    /// so no timer is needed.
    pub(in crate::service) fn update_gauge(&self) {
        let mut reports = self.reports();
        let reported = reports.recent.reported(self.uptime.now());
        let gauge = &self.metrics.peer_refused;
        for ended in reports.exported.difference(&reported) {
            // An error only means that the series is already gone.
            let _ = gauge.remove_label_values(&labels(ended));
        }
        for peer in &reported {
            gauge.with_label_values(&labels(peer)).set(1);
        }
        reports.exported = reported;
    }

    fn report(&self, rejection: &Rejection, direction: Direction) {
        let now = self.uptime.now();
        if !self.reports().recent.record(rejection, direction, now) {
            return;
        }
        match direction {
            Direction::Inbound => log::warn!("refused a peer message: {rejection}"),
            Direction::Outbound => log::warn!("a message of this node was refused: {rejection}"),
        }
    }

    fn reports(&self) -> MutexGuard<'_, Reports> {
        // The reports are only diagnostics, so they stay usable after a panic.
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Sender for IdentityCheck {
    fn identity(&self) -> &EnvelopeIdentity {
        &self.identity
    }

    fn note_returned(&self, rejection: &Rejection) {
        self.report(rejection, Direction::Outbound);
    }
}

fn labels(rejected: &RejectedPeer) -> [&str; 3] {
    [&rejected.peer, rejected.reason.label(), &rejected.found]
}
