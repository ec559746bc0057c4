//! The token that a command presents, and the certificates that it trusts.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use causet_client::{TlsConnector, TokenSource};

/// The token and the trusted certificates of a command. The default has no token, and trusts the
/// system's certificates. Clones read the same files, and share one warning about a token that is
/// sent without encryption.
#[derive(Debug, Clone, Default)]
pub struct Credentials {
    token: Option<Token>,
    tls: Option<TlsConnector>,
    exposure: Rc<Exposure>,
}

/// A token, with the name of the variable or file that it comes from.
#[derive(Debug, Clone)]
struct Token {
    source: TokenSource,
    origin: Rc<str>,
}

/// Records the first remote node to which the token is sent over plain HTTP, and whether the user
/// has been warned.
#[derive(Debug, Default)]
struct Exposure {
    node: OnceCell<String>,
    is_reported: Cell<bool>,
}

impl Credentials {
    /// Adds a token. `origin` names the variable or file that holds it; messages print that name
    /// instead of the token.
    pub(crate) fn with_token(mut self, source: TokenSource, origin: &str) -> Self {
        let origin = origin.into();
        self.token = Some(Token { source, origin });
        self
    }

    /// Returns these credentials without the token, for a server that must not receive the token.
    pub(crate) fn without_token(self) -> Self {
        Self {
            tls: self.tls,
            ..Self::default()
        }
    }

    /// Trusts the certificates of `connector` instead of the system's.
    pub(crate) fn with_trust(mut self, connector: TlsConnector) -> Self {
        self.tls = Some(connector);
        self
    }

    /// Returns the variable or file that holds the token, or `None` if there is no token.
    pub(crate) fn token_origin(&self) -> Option<&str> {
        Some(&self.token.as_ref()?.origin)
    }

    /// Returns the value of the `Authorization` header.
    pub(crate) fn header(&self) -> Option<String> {
        Some(self.token.as_ref()?.source.header())
    }

    pub(super) fn tls(&self) -> TlsConnector {
        let system = || TlsConnector::new(None).expect("only a CA file can be invalid");
        self.tls.clone().unwrap_or_else(system)
    }

    /// Records that requests go to `node`, which is on another machine, without TLS.
    pub(crate) fn record_exposure(&self, node: &str) {
        if self.token.is_some() {
            self.exposure.node.get_or_init(|| node.to_owned());
        }
    }

    /// Returns the [warning](exposure_warning) that the token was sent without encryption. Returns
    /// `None` if that has not happened, or if the warning was already taken.
    pub(crate) fn take_exposure_warning(&self) -> Option<String> {
        let node = self.exposure.node.get()?;
        (!self.exposure.is_reported.replace(true)).then(|| exposure_warning(node))
    }
}

/// Returns the warning that the token is sent to `node` without encryption.
pub(crate) fn exposure_warning(node: &str) -> String {
    format!("warning: the token is sent to {node} without encryption; use https://")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clones_warn_once_of_an_exposed_token_and_never_print_it() {
        let anonymous = Credentials::default();
        anonymous.record_exposure("a:1");
        assert_eq!(anonymous.take_exposure_warning(), None);

        let token = TokenSource::fixed("s3cret").unwrap();
        let credentials = Credentials::default().with_token(token, "CAUSET_TOKEN");
        assert_eq!(credentials.take_exposure_warning(), None);
        credentials.clone().record_exposure("a:1");
        let warning = credentials.take_exposure_warning();
        assert_eq!(warning, Some(exposure_warning("a:1")));
        credentials.record_exposure("b:1");
        assert_eq!(credentials.clone().take_exposure_warning(), None);
        assert!(!format!("{credentials:?}").contains("s3cret"));
    }
}
