//! Explains authentication and authorization failures (denials), and tells the user how to fix
//! each.
//!
//! A denial is a refused token or a refused certificate. It proves that a server is running, and
//! another attempt would fail in the same way. A command therefore neither retries the request nor
//! counts the node as down.

use super::response::Response;
use crate::status::report::CredentialFailure;

/// The error texts of a replica's responses with status 401 and 403.
const UNKNOWN_TOKEN: &str = "Token is missing or unknown";
const NOT_GRANTED: &str = "Token does not grant this request";
const HTTPS_REQUIRED: &str = "HTTPS is required";

/// Parts of the texts with which `causet-client` explains a failed handshake.
const WRONG_NAME: &str = "is not valid for";
const CA_FILE: &str = "the CA file";

/// A node has refused the command's credentials, or the command has refused the node's. The text
/// states the cause and the remedy. The text does not name the node, so that one message can cover
/// several nodes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Denial {
    pub(crate) kind: DenialKind,
    text: String,
}

/// The cause of a [`Denial`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DenialKind {
    /// The command has no token, or the node does not know the token.
    Token,
    /// The node knows the token, but the token lacks the permission for this request.
    NotGranted,
    /// The node serves the route only over TLS.
    HttpsRequired,
    /// The certificate is trusted, but does not list the host that the command used.
    WrongName,
    /// The certificate is not trusted, or the node does not speak TLS.
    Handshake,
    /// Any other response with status 401 or 403, such as that of a proxy.
    Other,
}

impl Denial {
    /// Returns the denial if `response` has status 401 or 403, and otherwise `None`.
    pub(crate) fn of_response(response: &Response, token_origin: Option<&str>) -> Option<Self> {
        if !matches!(response.status, 401 | 403) {
            return None;
        }
        let reason = match (response.error_text(), response.detail()) {
            (Some(error), Some(detail)) => format!("{error}: {detail}"),
            (Some(error), None) => error,
            (None, _) => response.first_line(),
        };
        Some(Self::of_status(response.status, &reason, token_origin))
    }

    /// Explains a response with status 401 or 403. `reason` is its error text and detail.
    /// `token_origin` is the variable or file of the command's token, if the command has a token.
    pub(crate) fn of_status(status: u16, reason: &str, token_origin: Option<&str>) -> Self {
        let (kind, text) = match token_origin {
            None if reason.starts_with(UNKNOWN_TOKEN) => (
                DenialKind::Token,
                "a token is required; set CAUSET_TOKEN, or name its file with --token-file"
                    .to_owned(),
            ),
            Some(origin) if reason.starts_with(UNKNOWN_TOKEN) => (
                DenialKind::Token,
                format!(
                    "the token in {origin} is unknown; use one that causet token add has printed, \
                     and give all nodes the same tokens file"
                ),
            ),
            _ if reason.starts_with(NOT_GRANTED) => {
                let lack = reason.split_once(": ").map_or(reason, |(_, detail)| detail);
                let text = format!("{lack}; causet token add creates a token that has it");
                (DenialKind::NotGranted, text)
            }
            _ if reason.starts_with(HTTPS_REQUIRED) => (
                DenialKind::HttpsRequired,
                format!("{HTTPS_REQUIRED}; start its address with https://"),
            ),
            _ => (
                DenialKind::Other,
                format!("access is denied: {status} {reason}"),
            ),
        };
        Self { kind, text }
    }

    /// Explains a failed TLS handshake. `reason` is the text from `causet-client`.
    pub(crate) fn of_handshake(reason: &str) -> Self {
        let kind = if reason.contains(WRONG_NAME) {
            DenialKind::WrongName
        } else {
            DenialKind::Handshake
        };
        let text = reason.replace(CA_FILE, "the CA file (--ca-file or CAUSET_CA_FILE)");
        Self { kind, text }
    }
}

impl From<Denial> for CredentialFailure {
    fn from(Denial { kind, text }: Denial) -> Self {
        let is_wrong_name = kind == DenialKind::WrongName;
        Self {
            text,
            is_wrong_name,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn denial(status: u16, body: &str, token_origin: Option<&str>) -> Option<Denial> {
        let body = body.to_owned();
        Denial::of_response(&Response { status, body }, token_origin)
    }

    #[test]
    fn each_refusal_of_a_replica_has_its_own_remedy() {
        use DenialKind::{HttpsRequired, NotGranted, Token};
        for (status, error, origin, kind, advice) in [
            (401, UNKNOWN_TOKEN, None, Token, "set CAUSET_TOKEN"),
            (401, UNKNOWN_TOKEN, Some("FILE"), Token, "FILE is unknown"),
            (403, NOT_GRANTED, Some("FILE"), NotGranted, "the detail"),
            (403, HTTPS_REQUIRED, None, HttpsRequired, "https://"),
        ] {
            let body = format!(r#"{{"error":"{error}","detail":"the detail"}}"#);
            let denial = denial(status, &body, origin).unwrap();
            assert_eq!(denial.kind, kind);
            assert!(denial.text.contains(advice), "{denial}");
        }
    }

    #[test]
    fn the_refusal_of_a_proxy_is_quoted_and_other_errors_are_no_denials() {
        let text = denial(403, "<html>\n</html>", None).unwrap().text;
        assert_eq!(text, "access is denied: 403 <html>");
        assert_eq!(denial(404, r#"{"error":"HTTPS is required"}"#, None), None);
    }
}
