//! Opens TLS connections to nodes, and verifies their certificates.
//!
//! There is no way to skip the verification. A node with a self-signed certificate is reached by
//! giving that certificate as the CA file.

mod diagnosis;
mod verifier;

use std::net::{IpAddr, Ipv6Addr};
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::{fmt, io};

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::client::TlsStream;

use self::verifier::Verifier;
use crate::Error;
use crate::credential_file::CredentialFile;
use crate::lock::lock;

/// Performs the client's side of TLS handshakes. Clones share the trusted certificates.
#[derive(Clone)]
pub struct TlsConnector(Arc<Trust>);

enum Trust {
    /// The system's certificates, which the first connection loads.
    System(OnceLock<Arc<ClientConfig>>),
    /// A CA file, with its last valid contents.
    File(CredentialFile, Mutex<LoadedFile>),
}

struct LoadedFile {
    text: String,
    config: Arc<ClientConfig>,
}

impl TlsConnector {
    /// Returns a connector that trusts only the certificates in `ca_file`, or else the system's.
    ///
    /// # Errors
    /// [`Error::Input`] if the file is unreadable or has no valid certificate.
    pub fn new(ca_file: Option<&Path>) -> Result<Self, Error> {
        let Some(path) = ca_file else {
            return Ok(Self(Arc::new(Trust::System(OnceLock::new()))));
        };
        let (file, loaded) = CredentialFile::open("CA file", path, LoadedFile::parse)?;
        Ok(Self(Arc::new(Trust::File(file, Mutex::new(loaded)))))
    }

    /// Performs the handshake with `host`, which is a name or an IP address without a port. An IPv6
    /// address may be in brackets. The caller sets the time limit.
    ///
    /// # Errors
    /// An error whose text says what to do. Its kind is [`io::ErrorKind::InvalidData`] if another
    /// attempt would fail in the same way.
    pub(crate) async fn connect<S>(&self, host: &str, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let connector = tokio_rustls::TlsConnector::from(self.config());
        let connected = connector.connect(server_name(host)?, stream).await;
        connected.map_err(|error| diagnosis::explain(&error, self.has_ca_file()))
    }

    fn has_ca_file(&self) -> bool {
        matches!(*self.0, Trust::File(..))
    }

    fn config(&self) -> Arc<ClientConfig> {
        match &*self.0 {
            Trust::System(config) => Arc::clone(config.get_or_init(|| Verifier::system().config())),
            Trust::File(file, loaded) => {
                let mut loaded = lock(loaded);
                let changed = file.reread().filter(|text| *text != loaded.text);
                if let Some(new) = changed.and_then(|text| LoadedFile::parse(&text).ok()) {
                    *loaded = new;
                }
                Arc::clone(&loaded.config)
            }
        }
    }
}

impl LoadedFile {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(Self {
            config: Verifier::from_pem(text)?.config(),
            text: text.to_owned(),
        })
    }
}

// The file's text stays out, because it may hold a private key beside the certificates.
impl fmt::Debug for TlsConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            Trust::System(_) => f.write_str("TlsConnector(System)"),
            Trust::File(file, _) => f.debug_tuple("TlsConnector").field(file).finish(),
        }
    }
}

fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    // A certificate names an IPv6 address without its brackets and its zone.
    let bare = host.trim_matches(['[', ']']);
    let bare = bare.split_once('%').map_or(bare, |(ip, _zone)| ip);
    if let Ok(ip) = bare.parse::<Ipv6Addr>() {
        return Ok(IpAddr::V6(ip).into());
    }
    ServerName::try_from(host.to_owned()).map_err(|_| {
        let reason = format!("no certificate can be valid for the host name {host:?}");
        io::Error::new(io::ErrorKind::InvalidData, reason)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_verified_as_a_name_or_as_an_ip_address() {
        for (host, name) in [
            ("node_1.test", "node_1.test"),
            ("127.0.0.1", "127.0.0.1"),
            ("::1", "::1"),
            ("[::1]", "::1"),
            ("[fe80::1%2]", "fe80::1"),
        ] {
            assert_eq!(server_name(host).unwrap().to_str(), name);
        }
    }
}
