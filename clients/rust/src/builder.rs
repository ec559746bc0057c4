//! [`SessionBuilder`], which creates a session with credentials.

use std::path::{Path, PathBuf};

use crate::access_token::TokenSource;
use crate::cluster::Cluster;
use crate::nodes::Address;
use crate::overrides::Overrides;
use crate::{Error, Session};

/// The settings of a new [`Session`]. Its `Debug` output hides the token.
///
/// ```no_run
/// # fn example() -> Result<(), causet_client::Error> {
/// let session = causet_client::Session::builder(["https://node-1:8090", "https://node-2:8090"])
///     .token_file("/run/secrets/causet-token")
///     .ca_file("/run/secrets/ca.pem")
///     .build()?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a builder does nothing before `build`"]
pub struct SessionBuilder {
    nodes: Result<Vec<Address>, Error>,
    access_token: Result<Option<TokenSource>, Error>,
    ca_file: Option<PathBuf>,
    overrides: Overrides,
}

impl Session {
    /// Prepares a session that has an access token or a CA file. Nodes are given as for
    /// [`Session::new`].
    pub fn builder<N: AsRef<str>>(nodes: impl IntoIterator<Item = N>) -> SessionBuilder {
        SessionBuilder {
            nodes: nodes.into_iter().map(|it| it.as_ref().parse()).collect(),
            access_token: Ok(None),
            ca_file: None,
            overrides: Overrides::default(),
        }
    }
}

impl SessionBuilder {
    /// Presents this access token to every node, in place of any given before. Surrounding
    /// whitespace and a leading `Bearer` are ignored.
    pub fn token(mut self, text: impl AsRef<str>) -> Self {
        self.access_token = TokenSource::fixed(text.as_ref()).map(Some);
        self
    }

    /// Presents the access token in this file to every node, in place of any given before.
    ///
    /// The session reads the file again at most once a second, and after a 401. If the file is then
    /// missing or nodes do not know its token yet, the last accepted token stays in use.
    pub fn token_file(mut self, path: impl AsRef<Path>) -> Self {
        self.access_token = TokenSource::file(path).map(Some);
        self
    }

    /// Trusts only the certificates in this PEM file, instead of the system's. The file may hold
    /// certificate authorities, or the nodes' own certificates. Every node's address must then
    /// have a scheme.
    ///
    /// The session reads the file again for each new connection to an `https://` node. If the file
    /// is then missing or invalid, its last valid contents stay in use.
    pub fn ca_file(mut self, path: impl AsRef<Path>) -> Self {
        self.ca_file = Some(path.as_ref().to_owned());
        self
    }

    /// Creates a session with an empty causal context, without connecting yet.
    ///
    /// # Errors
    /// [`Error::Input`] if there is no node, if an address, the token or a file is invalid, or if a
    /// node has an `https://` address and the cargo feature `tls` is off.
    pub fn build(self) -> Result<Session, Error> {
        let ca_file = self.ca_file.as_deref();
        let cluster = Cluster::new(self.nodes?, self.access_token?, ca_file, &self.overrides)?;
        Ok(Session::on(cluster))
    }
}

#[doc(hidden)]
impl Overrides {
    /// Makes `builder` create its session with these replacements.
    pub fn apply(self, mut builder: SessionBuilder) -> SessionBuilder {
        builder.overrides = self;
        builder
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ca_file_with_an_address_without_a_scheme_is_refused() {
        let build = |node| Session::builder([node]).ca_file("ca.pem").build();
        let error = build("a:1").unwrap_err().to_string();
        assert!(error.contains("write https://a:1"), "{error}");
        assert!(build("http://a:1").is_ok());
    }
}
