//! The way in which a client reaches a replica: its address, TLS or plain HTTP, and a token.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore};

use super::http::{self, Connection, Request, Response};

/// An address, with the credentials that a client uses there. A bare address converts to an
/// endpoint with plain HTTP and no token.
#[derive(Debug, Clone)]
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    /// `None` for plain HTTP.
    pub(super) tls: Option<Arc<ClientConfig>>,
    /// The token for every request that has no `Authorization` header of its own.
    pub(crate) token: Option<String>,
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Self {
        Self {
            address,
            tls: None,
            token: None,
        }
    }
}

impl From<&Endpoint> for Endpoint {
    fn from(endpoint: &Endpoint) -> Self {
        endpoint.clone()
    }
}

impl Endpoint {
    /// Uses TLS, and accepts only a certificate for `localhost` from a CA in `ca_pem`.
    pub(crate) fn trusting(self, ca_pem: &str) -> Self {
        self.with_tls(client_config(ca_pem))
    }

    /// Uses TLS with this configuration; see [`client_config`].
    pub(crate) fn with_tls(mut self, config: ClientConfig) -> Self {
        self.tls = Some(Arc::new(config));
        self
    }

    pub(crate) fn without_tls(mut self) -> Self {
        self.tls = None;
        self
    }

    pub(crate) fn with_token(mut self, token: &str) -> Self {
        self.token = Some(token.to_owned());
        self
    }

    pub(crate) fn without_token(mut self) -> Self {
        self.token = None;
        self
    }

    /// Returns `http://IP:PORT` or `https://IP:PORT`.
    pub(crate) fn url(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }

    #[track_caller]
    pub(crate) fn connect(&self) -> Connection {
        Connection::open(self).expect("the replica accepts connections")
    }

    /// Sends a request on a new connection. Panics if no response arrives.
    #[track_caller]
    pub(crate) fn request(&self, request: &Request) -> Response {
        match http::request(self, request) {
            Ok(response) => response,
            Err(error) => panic!("no response from {}: {error}: {request:?}", self.url()),
        }
    }

    /// Sends a GET without a body.
    #[track_caller]
    pub(crate) fn fetch(&self, target: &str) -> Response {
        self.request(&Request::new("GET", target))
    }
}

/// Returns a configuration that trusts the CAs in `ca_pem`.
pub(crate) fn client_config(ca_pem: &str) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(ca_pem.as_bytes()) {
        roots.add(certificate.unwrap()).unwrap();
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    builder.with_root_certificates(roots).with_no_client_auth()
}

/// A TCP connection, with or without TLS.
///
/// Unlike `rustls::Stream`, it can still read after a failed write, and it reports a close without
/// `close_notify` as the end of the input. Tests then see the same as over plain TCP.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) socket: TcpStream,
    pub(super) tls: Option<ClientConnection>,
}

impl Stream {
    /// Completes the TLS handshake if `config` is given.
    pub(super) fn over(
        mut socket: TcpStream,
        config: Option<Arc<ClientConfig>>,
    ) -> io::Result<Self> {
        let name = || ServerName::try_from("localhost").unwrap();
        let mut tls = config.map(|config| ClientConnection::new(config, name()).unwrap());
        while let Some(tls) = tls.as_mut().filter(|it| it.is_handshaking()) {
            tls.complete_io(&mut socket)?;
        }
        Ok(Self { socket, tls })
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else {
            return self.socket.read(buffer);
        };
        loop {
            match tls.reader().read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
                result => return result,
            }
            tls.read_tls(&mut self.socket)?;
            tls.process_new_packets().map_err(io::Error::other)?;
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else {
            return self.socket.write(bytes);
        };
        let written = tls.writer().write(bytes)?;
        while tls.wants_write() {
            tls.write_tls(&mut self.socket)?;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
