//! Derives a key pair from a cluster secret, and configures mutual TLS 1.3 between peers with it.
//!
//! HKDF-SHA256 derives an Ed25519 key from the secret. Both ends of a connection present that key
//! as a raw public key (RFC 7250), and both check the other's key and its signature of the
//! handshake. There are no certificates, no server names and no resumption.
//!
//! The dialling node names the key in its ALPN protocol, and the other node answers with the same
//! key. A connection therefore depends on exactly one secret, which the dialling node has chosen. A
//! wrong secret is also refused before the dialling node can send a request.
//!
//! The derivation and the protocol names are part of the protocol: all releases must agree on them.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error,
    PeerIncompatible, ServerConfig, SignatureScheme,
};

use super::crypto;

const HKDF_SALT: &[u8] = b"causet cluster secret";
const HKDF_INFO: &[u8] = b"peer key v1";

/// The ID of a peer key: the first 8 bytes of the SHA-256 hash of its public key. The ID only
/// selects a key, and does not prove that the sender has the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyId([u8; 8]);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// The traffic that a connection between two nodes carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// The frames of a link, the persistent connection between two nodes.
    Link,
    /// HTTP requests from one node to another.
    Calls,
}

impl Purpose {
    const ALL: [Self; 2] = [Self::Link, Self::Calls];

    fn prefix(self) -> &'static str {
        match self {
            Self::Link => "causet-link/",
            Self::Calls => "causet-calls/",
        }
    }

    fn protocol(self, id: KeyId) -> Vec<u8> {
        format!("{}{id}", self.prefix()).into_bytes()
    }

    /// Parses an ALPN protocol name into its purpose and key ID. Returns `None` for a protocol that
    /// peers do not use, such as `http/1.1`.
    pub fn of_protocol(protocol: &[u8]) -> Option<(Self, KeyId)> {
        Self::ALL.into_iter().find_map(|purpose| {
            let digits = protocol.strip_prefix(purpose.prefix().as_bytes())?;
            let mut id = [0; 8];
            hex::decode_to_slice(digits, &mut id).ok()?;
            Some((purpose, KeyId(id)))
        })
    }
}

/// The key derived from one cluster secret, held as the TLS configurations that use it.
pub struct PeerKey {
    id: KeyId,
    server: Arc<ServerConfig>,
    link_client: Arc<ClientConfig>,
    calls_client: Arc<ClientConfig>,
}

impl PeerKey {
    pub(super) fn derive(secret: &[u8; 32]) -> Self {
        let (private, public) = key_pair(secret);
        Self::new(private, public)
    }

    fn new(private: Arc<dyn SigningKey>, public: CertificateDer<'static>) -> Self {
        let mut id = KeyId([0; 8]);
        id.0.copy_from_slice(&crypto::sha256(&public)[..8]);
        let key = Arc::new(CertifiedKey::new(vec![public.clone()], private));
        let verifier = Arc::new(SameKey {
            public,
            algorithms: crypto::provider().signature_verification_algorithms,
        });
        let client = |purpose: Purpose| client_config(&key, &verifier, purpose.protocol(id));
        Self {
            id,
            server: server_config(&key, &verifier, id),
            link_client: client(Purpose::Link),
            calls_client: client(Purpose::Calls),
        }
    }

    /// Returns the ID by which a dialling node names this key.
    pub fn id(&self) -> KeyId {
        self.id
    }

    /// Returns the configuration for a connection that a peer has opened with this key.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        self.server.clone()
    }

    /// Returns the configuration for a connection that this node opens.
    pub fn client_config(&self, purpose: Purpose) -> Arc<ClientConfig> {
        match purpose {
            Purpose::Link => self.link_client.clone(),
            Purpose::Calls => self.calls_client.clone(),
        }
    }
}

impl fmt::Debug for PeerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PeerKey({})", self.id)
    }
}

/// Returns the private key, and the public key as a DER `SubjectPublicKeyInfo`.
fn key_pair(secret: &[u8; 32]) -> (Arc<dyn SigningKey>, CertificateDer<'static>) {
    let private = crypto::derive_ed25519(secret, HKDF_SALT, HKDF_INFO);
    let public = private.public_key().expect("Ed25519 has a public key");
    let public = public.to_vec().into();
    (private, public)
}

fn server_config(key: &Arc<CertifiedKey>, verifier: &Arc<SameKey>, id: KeyId) -> Arc<ServerConfig> {
    let mut config = ServerConfig::builder_with_provider(crypto::provider())
        .with_protocol_versions(&[&TLS13])
        .expect("the provider supports TLS 1.3")
        .with_client_cert_verifier(verifier.clone())
        .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(
            key.clone(),
        )));
    config.alpn_protocols = Purpose::ALL.map(|purpose| purpose.protocol(id)).into();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Arc::new(config)
}

fn client_config(
    key: &Arc<CertifiedKey>,
    verifier: &Arc<SameKey>,
    protocol: Vec<u8>,
) -> Arc<ClientConfig> {
    let mut config = ClientConfig::builder_with_provider(crypto::provider())
        .with_protocol_versions(&[&TLS13])
        .expect("the provider supports TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(verifier.clone())
        .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(
            key.clone(),
        )));
    config.alpn_protocols = vec![protocol];
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    Arc::new(config)
}

/// Accepts the other end of a connection only if that end has this node's own key.
#[derive(Debug)]
struct SameKey {
    public: CertificateDer<'static>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl SameKey {
    fn check_key(&self, presented: &[u8], intermediates: &[CertificateDer]) -> Result<(), Error> {
        let is_same = *presented == *self.public && intermediates.is_empty();
        let other_key = CertificateError::ApplicationVerificationFailure;
        is_same.ok_or(other_key.into())
    }

    /// Checks the signature against this node's own key, whichever key was presented.
    fn check_signature(
        &self,
        message: &[u8],
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let public = SubjectPublicKeyInfoDer::from(&*self.public);
        verify_tls13_signature_with_raw_key(message, &public, signature, &self.algorithms)
    }
}

impl ServerCertVerifier for SameKey {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer,
        intermediates: &[CertificateDer],
        _: &ServerName,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_key(presented, intermediates)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOfferedOrEnabled.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        _: &CertificateDer,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for SameKey {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        presented: &CertificateDer,
        intermediates: &[CertificateDer],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_key(presented, intermediates)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOfferedOrEnabled.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        _: &CertificateDer,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    //! Tests of the derivation and of handshakes in memory.

    use std::net::{IpAddr, Ipv4Addr};

    use rustls::client::ResolvesClientCert;
    use rustls::{ClientConnection, Connection, HandshakeKind, ProtocolVersion, ServerConnection};

    use super::*;

    const SECRET: [u8; 32] = [1; 32];
    const OTHER_SECRET: [u8; 32] = [2; 32];

    /// The expected key was computed with Python's `hmac` and with OpenSSL. Nodes of different
    /// releases find each other only while this test passes unchanged.
    #[test]
    fn every_release_derives_the_same_key_and_protocol_names() {
        let secret = crypto::sha256(b"test vector");
        assert_eq!(
            hex::encode(key_pair(&secret).1),
            "302a300506032b6570032100\
             6434c4d150dbccaf509e399e27b8ab086020275754cad090d019401b473ce8b4"
        );
        let key = PeerKey::derive(&secret);
        for (purpose, name) in [
            (Purpose::Link, &b"causet-link/3f0b443f1a9f4659"[..]),
            (Purpose::Calls, b"causet-calls/3f0b443f1a9f4659"),
        ] {
            assert_eq!(key.client_config(purpose).alpn_protocols, [name]);
            assert_eq!(Purpose::of_protocol(name), Some((purpose, key.id())));
        }
        for name in ["http/1.1", "causet-link/", "causet-link/3f0b"] {
            assert_eq!(Purpose::of_protocol(name.as_bytes()), None);
        }
    }

    /// Runs a handshake. Returns the server's end, or the name and the error of the end that
    /// refuses.
    fn handshake(
        client: ClientConfig,
        server: ServerConfig,
    ) -> Result<Connection, (&'static str, Error)> {
        let name = IpAddr::from(Ipv4Addr::LOCALHOST).into();
        let client = ClientConnection::new(client.into(), name).unwrap();
        let server = ServerConnection::new(server.into()).unwrap();
        let mut ends = [
            ("client", Connection::from(client)),
            ("server", server.into()),
        ];
        for _ in 0..4 {
            let [(_, sender), (name, receiver)] = &mut ends;
            let mut bytes = Vec::new();
            while sender.wants_write() {
                sender.write_tls(&mut bytes).unwrap();
            }
            let mut unread = &bytes[..];
            while !unread.is_empty() {
                receiver.read_tls(&mut unread).unwrap();
                receiver.process_new_packets().map_err(|it| (*name, it))?;
            }
            ends.reverse();
        }
        let [_, (_, server)] = ends;
        assert!(!server.is_handshaking());
        Ok(server)
    }

    fn honest() -> (ClientConfig, ServerConfig) {
        let key = PeerKey::derive(&SECRET);
        let client = ClientConfig::clone(&key.client_config(Purpose::Link));
        (client, ServerConfig::clone(&key.server_config()))
    }

    #[test]
    fn two_nodes_with_one_secret_make_a_full_handshake_of_tls_1_3_each_time() {
        let (client, server) = honest();
        for _ in 0..2 {
            let server = handshake(client.clone(), server.clone()).unwrap();
            assert_eq!(server.protocol_version(), Some(ProtocolVersion::TLSv1_3));
            assert_eq!(server.handshake_kind(), Some(HandshakeKind::Full));
        }
    }

    /// Guards against accepting a wrong secret, or the right public key with a wrong private key.
    /// The impostor names the right key and accepts the honest node, so only that node's checks
    /// stop it.
    #[test]
    fn an_impostor_is_refused_at_either_end() {
        let (_, right_public) = key_pair(&SECRET);
        let (private, own_public) = key_pair(&OTHER_SECRET);
        for (public, cause) in [
            (own_public, CertificateError::ApplicationVerificationFailure),
            (right_public, CertificateError::BadSignature),
        ] {
            let impostor = PeerKey::new(private.clone(), public);
            let (mut client, server) = honest();
            client.client_auth_cert_resolver =
                impostor.link_client.client_auth_cert_resolver.clone();
            let refusal = handshake(client, server).unwrap_err();
            assert_eq!(refusal, ("server", cause.clone().into()));

            let (client, mut server) = honest();
            server.cert_resolver = impostor.server.cert_resolver.clone();
            let refusal = handshake(client, server).unwrap_err();
            assert_eq!(refusal, ("client", cause.into()));
        }
    }

    #[derive(Debug)]
    struct NoKey;

    impl ResolvesClientCert for NoKey {
        fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
            None
        }

        fn only_raw_public_keys(&self) -> bool {
            true
        }

        fn has_certs(&self) -> bool {
            true
        }
    }

    #[test]
    fn a_client_that_presents_no_key_is_refused() {
        let (mut client, server) = honest();
        client.client_auth_cert_resolver = Arc::new(NoKey);
        let refusal = handshake(client, server).unwrap_err();
        assert_eq!(refusal, ("server", Error::NoCertificatesPresented));
    }
}
