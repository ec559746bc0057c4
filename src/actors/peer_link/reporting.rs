//! Reports the state of one link: to the other actors, in the metrics, and in the log.
//!
//! The link to a guest (a node that is not a member) exports no metrics, and its failures are not
//! logged as errors. The node regularly dials former members to see whether they are back, and
//! these attempts must not raise alarms.

use prometheus::{Gauge, IntCounter, IntGauge};

use super::connection::Ending;
use super::connector::ConnectFailure;
use super::{PeerLinkEdges, PeerLinkParts};
use crate::core::id::Address;
use crate::core::link::LinkChange;
use crate::core::link::round_trip::RoundTrip;
use crate::core::membership::liveness::{Contact, LinkStatus};
use crate::core::wire::PushResponse;
use crate::core::wire::link::HelloError;
use crate::messages::peers::LinkChanged;
use crate::metrics::{Metrics, as_gauge};
use crate::transport::handshake::HandshakeError;

/// The value of the `kind` label under which the metrics count malformed messages on a link.
const MALFORMED_KIND: &str = "link";

/// The Prometheus gauges and counters that describe the link to one member.
#[derive(Debug)]
struct LinkSeries {
    state: IntGauge,
    encrypted: IntGauge,
    round_trip: Gauge,
    least_round_trip: Gauge,
    outbox_writes: IntGauge,
    requests: IntGauge,
    breaks: IntCounter,
    overflows: IntCounter,
}

impl LinkSeries {
    /// Creates all time series of `peer`, so that its counters start at 0. Prometheus's
    /// `increase()` would miss the first event of a counter that first appeared at 1.
    fn new(metrics: &Metrics, peer: &str) -> Self {
        for result in PushResponse::labels() {
            metrics.pushes.with_label_values(&[peer, result]);
        }
        Self {
            state: metrics.link_state.with_label_values(&[peer]),
            encrypted: metrics.link_encrypted.with_label_values(&[peer]),
            round_trip: metrics.link_round_trip.with_label_values(&[peer]),
            least_round_trip: metrics.link_least_round_trip.with_label_values(&[peer]),
            outbox_writes: metrics.outbox_writes.with_label_values(&[peer]),
            requests: metrics.link_requests.with_label_values(&[peer]),
            breaks: metrics.link_breaks.with_label_values(&[peer]),
            overflows: metrics.outbox_overflows.with_label_values(&[peer]),
        }
    }
}

/// Reports the state of the link to one peer: to the other actors, in the metrics and in the log.
#[derive(Debug)]
pub(super) struct Reporter {
    /// The peer's address, which is also the label of its metrics.
    peer: Address,
    edges: PeerLinkEdges,
    metrics: Metrics,
    /// The link's time series. `None` until the peer is known to be a member.
    series: Option<LinkSeries>,
    /// The status that the other actors were last told.
    reported: LinkStatus,
    is_encrypted: bool,
    /// The last failure that was logged as an error. Its repetitions are not logged.
    logged_failure: Option<String>,
}

impl Reporter {
    pub(super) fn new(peer: Address, parts: &PeerLinkParts) -> Self {
        Self {
            peer,
            edges: parts.edges.clone(),
            metrics: parts.metrics.clone(),
            series: None,
            reported: LinkStatus::default(),
            is_encrypted: false,
            logged_failure: None,
        }
    }

    /// Starts to export the link's time series, because the peer is a member.
    pub(super) fn export_series(&mut self) {
        self.series = Some(LinkSeries::new(&self.metrics, &self.peer.to_string()));
        self.export_contact();
        self.set_encrypted(self.is_encrypted);
    }

    fn export_contact(&self) {
        let Some(series) = &self.series else {
            return;
        };
        series.state.set(match self.reported.contact {
            Contact::Steady => 2,
            Contact::Settling => 1,
            Contact::Pending
            | Contact::Absent
            | Contact::Incompatible
            | Contact::OtherSecret
            | Contact::Left => 0,
        });
        let label = [self.peer.to_string()];
        for (contact, gauge) in [
            (Contact::Incompatible, &self.metrics.peer_incompatible),
            (Contact::OtherSecret, &self.metrics.peer_secret_mismatch),
        ] {
            if self.reported.contact == contact {
                gauge.with_label_values(&label).set(1);
            } else {
                let _ = gauge.remove_label_values(&label);
            }
        }
    }

    /// Tells `View` and `Causality` the link's status, if the status has changed noticeably.
    pub(super) fn report_status(&mut self, status: LinkStatus) {
        if status.resembles(&self.reported) {
            return;
        }
        let before = std::mem::replace(&mut self.reported, status).contact;
        self.export_contact();
        if (before, status.contact) == (Contact::Settling, Contact::Steady) {
            log::info!("link to {} is steady", self.peer);
        }
        self.announce(Some(status));
    }

    /// Tells `View` and `Causality` that the link has stopped.
    pub(super) fn report_stop(&self) {
        self.announce(None);
    }

    fn announce(&self, status: Option<LinkStatus>) {
        let peer = self.peer;
        for edge in &self.edges.link_changed {
            edge.tell(LinkChanged { peer, status });
        }
    }

    pub(super) fn set_round_trip(&self, round_trip: &RoundTrip) {
        if let Some(series) = &self.series {
            let seconds = |micros| std::time::Duration::from_micros(micros).as_secs_f64();
            series.round_trip.set(seconds(round_trip.median_us()));
            series.least_round_trip.set(seconds(round_trip.least_us()));
        }
    }

    pub(super) fn set_encrypted(&mut self, is_encrypted: bool) {
        self.is_encrypted = is_encrypted;
        if let Some(series) = &self.series {
            series.encrypted.set(is_encrypted.into());
        }
    }

    pub(super) fn set_backlog(&self, writes: usize, requests: usize) {
        if let Some(series) = &self.series {
            series.outbox_writes.set(as_gauge(writes));
            series.requests.set(as_gauge(requests));
        }
    }

    pub(super) fn count_pushes(&self, result: &str, pushes: usize) {
        let labels = [&self.peer.to_string(), result];
        let counter = self.metrics.pushes.with_label_values(&labels);
        counter.inc_by(pushes as u64);
    }

    pub(super) fn report_overflow(&self) {
        let peer = self.peer;
        log::info!("outbox for {peer} overflowed; a repair will deliver the dropped writes");
        if let Some(series) = &self.series {
            series.overflows.inc();
        }
    }

    pub(super) fn report_connection(&mut self, change: LinkChange) {
        self.logged_failure = None;
        let peer = self.peer;
        match change {
            LinkChange::Replaced => log::info!("link to {peer} has a new connection"),
            LinkChange::Fresh => log::info!("link to {peer} is up"),
            LinkChange::Recovered(outage) => {
                log::info!("link to {peer} responds again after {outage} ms");
            }
        }
    }

    /// Logs that the session has moved to a new connection, which uses another cluster secret or
    /// plaintext. Updates the encryption gauge.
    pub(super) fn report_move(&mut self, is_encrypted: bool) {
        self.logged_failure = None;
        self.set_encrypted(is_encrypted);
        let entry = if is_encrypted {
            "a new secret"
        } else {
            "plaintext"
        };
        log::info!("link to {} has moved to {entry}", self.peer);
    }

    pub(super) fn report_ending(&self, ending: &Ending) {
        if let Some(series) = &self.series {
            series.breaks.inc();
        }
        if let Ending::Malformed(error) = ending {
            let malformed = &self.metrics.peer_messages_malformed;
            malformed.with_label_values(&[MALFORMED_KIND]).inc();
            log::warn!("closed the link to {}: {error}", self.peer);
        } else {
            log::info!("link to {} is broken: {ending}", self.peer);
        }
    }

    /// Logs a failed attempt to connect. A failure that needs an operator is logged once.
    pub(super) fn report_failure(&mut self, failure: &ConnectFailure) {
        let peer = self.peer;
        let message = match failure {
            ConnectFailure::Handshake(
                HandshakeError::Io(_) | HandshakeError::Refused(HelloError::Rejected(_)),
            ) => return log::debug!("cannot connect to {peer}: {failure}"),
            ConnectFailure::OtherSecret(_) => {
                format!("{peer} does not share this node's cluster secret: {failure}")
            }
            _ if failure.contact() == Contact::Incompatible => {
                format!("{peer} is incompatible: {failure}")
            }
            _ => format!("{peer} is not a causet node, or has this node's address: {failure}"),
        };
        if self.series.is_none() {
            log::debug!("{message}");
        } else if self.logged_failure.as_ref() != Some(&message) {
            log::error!("{message}");
            self.logged_failure = Some(message);
        }
    }
}
