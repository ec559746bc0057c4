//! Counts and logs the connections that were refused because of their handshake.
//!
//! Any stranger can cause a refusal. Only the refusals that point to a wrong setting are logged as
//! warnings, and each warning appears once a minute for each sender.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::metrics::Metrics;
use crate::service::LogLimiter;
use crate::time::Uptime;
use crate::transport::tls::HandshakeRefusal;

/// The refusals that are counted, each with its `reason` label and whether it is logged as a
/// warning.
const REASONS: [(HandshakeRefusal, &str, bool); 7] = [
    (HandshakeRefusal::SecretRequired, "secret_required", true),
    (HandshakeRefusal::NoSecret, "no_secret", true),
    (HandshakeRefusal::UnknownSecret, "unknown_secret", true),
    (HandshakeRefusal::Unproven, "unproven", true),
    (HandshakeRefusal::NoCertificate, "no_certificate", true),
    (HandshakeRefusal::Invalid, "invalid", false),
    (HandshakeRefusal::TimedOut, "timeout", false),
];

/// Holds two things for each of the [`REASONS`]: the number of refusals since the metrics were last
/// updated, and a rate limiter for the logged warnings.
#[derive(Debug)]
pub(super) struct Refusals([(AtomicU64, LogLimiter); REASONS.len()]);

impl Refusals {
    pub(super) fn new() -> Self {
        let uptime = Uptime::starting();
        Self(REASONS.map(|_| (AtomicU64::new(0), LogLimiter::new(uptime))))
    }

    pub(super) fn record(&self, refusal: HandshakeRefusal, sender: IpAddr) {
        let mut level = log::Level::Debug;
        let reason = REASONS.iter().zip(&self.0).find(|(it, _)| it.0 == refusal);
        if let Some(((_, _, is_warning), (count, limiter))) = reason {
            count.fetch_add(1, Ordering::Relaxed);
            if *is_warning && limiter.allows(Some(sender)) {
                level = log::Level::Warn;
            }
        }
        log::log!(level, "refused a connection from {sender}: {refusal}");
    }

    pub(super) fn report(&self, metrics: &Metrics) {
        for ((_, label, _), (count, _)) in REASONS.iter().zip(&self.0) {
            let counter = metrics.handshakes_failed.with_label_values(&[label]);
            counter.inc_by(count.swap(0, Ordering::Relaxed));
        }
    }
}
