//! Terminates TLS in front of a gateway, so that the shared cases can combine any certificate with
//! any fault. A real node could not present a certificate that it refuses to load.

use std::io;
use std::net::{self, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ServerConfig, version};
use serde::Deserialize;
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio_rustls::TlsAcceptor;

use crate::support::credentials::{Authority, Certificate};
use crate::support::listener::{Listener, Server};
use crate::support::waiting::sleep;

/// The behaviour of a front. The default is a valid certificate from the trusted authority.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct FrontSettings {
    issuer: Issuer,
    defect: Option<Defect>,
    /// True if the front speaks only TLS 1.2.
    is_old: bool,
    /// The wait before the front answers the first message of a handshake.
    delay_ms: u64,
    /// True if the front never answers that message.
    stalls: bool,
}

#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Issuer {
    #[default]
    Trusted,
    Other,
    /// The certificate signs itself and is marked as an authority, as by `openssl req -x509`.
    Itself,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Defect {
    Expired,
    OtherName,
    /// The front has the certificate, but not its private key.
    OtherKey,
}

/// The two certificate authorities of the cases.
#[derive(Debug)]
pub(super) struct Authorities {
    pub(super) trusted: Authority,
    pub(super) other: Authority,
}

impl Authorities {
    fn issue(&self, settings: FrontSettings) -> Certificate {
        let has = |defect| settings.defect == Some(defect);
        let name = if has(Defect::OtherName) {
            "other.test"
        } else {
            "127.0.0.1"
        };
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        if has(Defect::Expired) {
            params.not_after = date_time_ymd(2001, 1, 1);
        }
        let mut certificate = match settings.issuer {
            Issuer::Trusted => self.trusted.issue_with(params),
            Issuer::Other => self.other.issue_with(params),
            Issuer::Itself => self_signed(params),
        };
        if has(Defect::OtherKey) {
            certificate.key_pem = KeyPair::generate().unwrap().serialize_pem();
        }
        certificate
    }
}

fn self_signed(mut params: CertificateParams) -> Certificate {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    Certificate {
        pem: certificate.pem(),
        der: certificate.der().to_vec(),
        key_pem: key.serialize_pem(),
    }
}

/// A running front. It stops accepting connections when it is dropped.
#[derive(Debug)]
pub(super) struct TlsFront {
    pub(super) url: String,
    pub(super) certificate_pem: String,
    _server: Server,
}

impl TlsFront {
    pub(super) fn start(to: SocketAddr, settings: FrontSettings, issuers: &Authorities) -> Self {
        let certificate = issuers.issue(settings);
        let acceptor = acceptor(&certificate, settings.is_old);
        let server = Listener::on_any_port().serve(move |mut client| {
            if settings.stalls {
                return io::copy(&mut client, &mut io::sink()).map(drop);
            }
            sleep(Duration::from_millis(settings.delay_ms));
            let runtime = Builder::new_current_thread().enable_io().build()?;
            runtime.block_on(relay(client, &acceptor, to))
        });
        Self {
            url: format!("https://{}", server.address()),
            certificate_pem: certificate.pem,
            _server: server,
        }
    }
}

fn acceptor(certificate: &Certificate, is_old: bool) -> TlsAcceptor {
    let version = if is_old {
        &version::TLS12
    } else {
        &version::TLS13
    };
    let provider = causet::security::crypto::provider();
    let key = PrivateKeyDer::from_pem_slice(certificate.key_pem.as_bytes()).unwrap();
    let key = provider.key_provider.load_private_key(key).unwrap();
    // Unlike `with_single_cert`, this accepts a key that does not match.
    let pair = rustls::sign::CertifiedKey::new(vec![certificate.der.clone().into()], key);
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(rustls::sign::SingleCertAndKey::from(pair)));
    Arc::new(config).into()
}

async fn relay(client: net::TcpStream, acceptor: &TlsAcceptor, to: SocketAddr) -> io::Result<()> {
    client.set_nonblocking(true)?;
    let mut client = acceptor.accept(TcpStream::from_std(client)?).await?;
    let mut gateway = TcpStream::connect(to).await?;
    let copied = tokio::io::copy_bidirectional(&mut client, &mut gateway).await;
    copied.map(drop)
}
