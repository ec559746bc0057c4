//! The Prometheus gauges that describe a node's cluster secrets, certificate and tokens file.

use crate::metrics::{Metrics, as_gauge};
use crate::security::Security;
use crate::security::reload::Reloaded;

/// Sets the gauges from the credentials that are in use.
pub(super) fn report(security: &Security, metrics: &Metrics) {
    let certificate = security.certificate.as_ref();
    let tokens = security.tokens.as_ref();
    for (kind, is_outdated) in [
        ("secret", Some(security.secrets.is_outdated())),
        ("certificate", certificate.map(Reloaded::is_outdated)),
        ("tokens", tokens.map(Reloaded::is_outdated)),
    ] {
        if let Some(is_outdated) = is_outdated {
            let gauge = metrics.credentials_outdated.with_label_values(&[kind]);
            gauge.set(is_outdated.into());
        }
    }
    if let Some(certificate) = certificate {
        let gauge = metrics.certificate_expiry.with_label_values(&[] as &[&str]);
        gauge.set(as_gauge(certificate.current().expiry()));
    }
    if let Some(tokens) = tokens {
        let checksum = [tokens.current().checksum().to_owned()];
        if metrics.tokens.with_label_values(&checksum).get() == 0 {
            metrics.tokens.reset();
            metrics.tokens.with_label_values(&checksum).set(1);
        }
    }
    let secrets = security.secrets.current();
    let entries = [secrets.summary()];
    if secrets.is_from_file() && metrics.secrets.with_label_values(&entries).get() == 0 {
        metrics.secrets.reset();
        metrics.secrets.with_label_values(&entries).set(1);
    }
}
