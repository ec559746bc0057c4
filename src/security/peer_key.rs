//! The key that a cluster secret stands for, and the mutual TLS 1.3 that peers speak with it.
//!
//! HKDF-SHA256 derives an Ed25519 key from the secret. Both ends of a connection present that key
//! as a raw public key (RFC 7250), and both check the other's key and its signature of the
//! handshake. There are no certificates, no server names and no resumption.
//!
//! The dialling node names the key in its ALPN protocol, and the other node answers with the same
//! key. A connection therefore depends on exactly one secret, which its dialling node has chosen.
//! A wrong secret is also refused before the dialling node can send a request.
//!
//! The derivation and the protocol names are part of the protocol: all releases must agree on them.

#[cfg(test)]
mod tests;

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

/// The first bytes of the SHA-256 hash of a public key. It selects a key, and proves nothing.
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
    /// The frames of a link.
    Link,
    /// Calls in HTTP.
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

    /// Returns the purpose and the key that an ALPN protocol names, or `None` if it is no peer's.
    pub fn of_protocol(protocol: &[u8]) -> Option<(Self, KeyId)> {
        Self::ALL.into_iter().find_map(|purpose| {
            let (digits, mut id) = (protocol.strip_prefix(purpose.prefix().as_bytes())?, [0; 8]);
            hex::decode_to_slice(digits, &mut id).ok()?;
            Some((purpose, KeyId(id)))
        })
    }
}

/// The TLS configurations of one secret.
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

/// Accepts the other end of a connection only if it has this node's own key.
#[derive(Debug)]
struct SameKey {
    public: CertificateDer<'static>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl SameKey {
    fn check_key(&self, presented: &[u8], intermediates: &[CertificateDer]) -> Result<(), Error> {
        let is_same = *presented == *self.public && intermediates.is_empty();
        let other_key = CertificateError::ApplicationVerificationFailure;
        is_same.then_some(()).ok_or(other_key.into())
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
