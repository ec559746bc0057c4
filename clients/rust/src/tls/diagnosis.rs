//! Turns the error of a handshake into a sentence that says what to do.

use std::io;

use rustls::{CertificateError, Error};

const PLAIN_NODE: &str = "if it has no certificate, use http:// instead of https://";

/// Returns the error with a plain text. The kind is `InvalidData` unless the connection broke.
pub(super) fn explain(error: &io::Error, has_ca_file: bool) -> io::Error {
    let Some(cause) = error.get_ref().and_then(|it| it.downcast_ref::<Error>()) else {
        let reason = format!("the node closed the connection in the TLS handshake; {PLAIN_NODE}");
        return io::Error::new(io::ErrorKind::ConnectionAborted, reason);
    };
    let reason = match cause {
        Error::InvalidCertificate(defect) => {
            format!("the node's certificate {}", describe(defect, has_ca_file))
        }
        Error::InvalidMessage(_) => format!("the node does not speak TLS; {PLAIN_NODE}"),
        Error::AlertReceived(alert) => {
            format!("the node refused the TLS handshake ({alert:?}); {PLAIN_NODE}")
        }
        other => format!("the TLS handshake failed: {other}"),
    };
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

fn describe(defect: &CertificateError, has_ca_file: bool) -> String {
    use CertificateError::{
        Expired, ExpiredContext, NotValidForNameContext, NotValidYet, NotValidYetContext,
        UnknownIssuer,
    };
    match defect {
        UnknownIssuer if has_ca_file => {
            "has an unknown issuer; add the issuer's certificate to the CA file".to_owned()
        }
        UnknownIssuer => {
            "has an unknown issuer; give the issuer's certificate as the CA file".to_owned()
        }
        NotValidForNameContext { expected, .. } => format!(
            "is not valid for {}; use a host that its subjectAltName lists, or add this one",
            expected.to_str()
        ),
        Expired | ExpiredContext { .. } => {
            "has expired; renew it, or correct this machine's clock".to_owned()
        }
        NotValidYet | NotValidYetContext { .. } => {
            "is not valid yet; check this machine's clock".to_owned()
        }
        other => format!("is invalid: {other}"),
    }
}
