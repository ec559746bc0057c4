//! Decides whether a node's certificate is trusted.
//!
//! The checks are those of rustls, with one addition: a certificate that is itself in the CA file
//! needs no issuer, and may be marked as a certificate authority, as `openssl req -x509` marks it.
//! Its dates and names, and the node's possession of its key, are checked all the same.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

#[derive(Debug)]
pub(super) struct Verifier {
    roots: RootCertStore,
    /// The certificates of the CA file; empty for the system's roots.
    pinned: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
}

impl Verifier {
    /// Trusts the system's certificates, or those that `SSL_CERT_FILE` and `SSL_CERT_DIR` name.
    pub(super) fn system() -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Self::new(roots, Vec::new())
    }

    /// Trusts the certificates in a PEM text. The error is a predicate of "the file".
    pub(super) fn from_pem(text: &str) -> Result<Self, &'static str> {
        const DAMAGED: &str = "has an incomplete or damaged certificate";
        let pinned: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        let pinned = pinned.map_err(|_| DAMAGED)?;
        if pinned.is_empty() {
            return Err("has no certificate; expected PEM, with a line \"BEGIN CERTIFICATE\"");
        }
        let mut roots = RootCertStore::empty();
        for certificate in &pinned {
            roots.add(certificate.clone()).map_err(|_| DAMAGED)?;
        }
        Ok(Self::new(roots, pinned))
    }

    fn new(roots: RootCertStore, pinned: Vec<CertificateDer<'static>>) -> Self {
        Self {
            roots,
            pinned,
            provider: Arc::new(aws_lc_rs::default_provider()),
        }
    }

    /// Returns a configuration that verifies certificates with this verifier.
    pub(super) fn config(self) -> Arc<ClientConfig> {
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_safe_default_protocol_versions()
            .expect("the default provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
            .with_no_client_auth();
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Arc::new(config)
    }
}

/// True if the error concerns only the issuer of a certificate. webpki reports such an error after
/// it has checked the certificate's dates.
fn lacks_trusted_issuer(error: &CertificateError) -> bool {
    match error {
        // A bad signature means that a trusted certificate merely has the name of the issuer.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => true,
        // rustls has no variant for this error, and does not export webpki's type.
        CertificateError::Other(other) => format!("{other:?}").contains("CaUsedAsEndEntity"),
        _ => false,
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(presented)?;
        let roots = &self.roots;
        let algorithms = self.provider.signature_verification_algorithms;
        let all = algorithms.all;
        match verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, all) {
            Err(Error::InvalidCertificate(error)) if lacks_trusted_issuer(&error) => {
                if !self.pinned.contains(presented) {
                    return Err(CertificateError::UnknownIssuer.into());
                }
            }
            result => result?,
        }
        verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = &self.provider.signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}
