//! The TLS client configuration for connecting to a server whose certificate was made with the
//! `openssl` command, as is common for Redis servers.
//!
//! rustls verifies certificates by the `WebPKI` rules. The `openssl` command makes three kinds of
//! server certificate that break those rules. `redis-cli` accepts them, so this module verifies
//! them itself:
//!
//! - A certificate that is marked as a CA, as `openssl req -x509` makes it.
//! - An X.509 version 1 certificate, as `openssl x509 -req` makes it before OpenSSL 3.2.
//! - A certificate that names the server only in the subject's common name, and has no
//!   `subjectAltName`. Both commands make such certificates.
//!
//! The server must still prove that it has the certificate's private key. The certificate must also
//! have a chain to a trusted root, and each certificate in that chain must pass the checks that
//! OpenSSL makes.

mod constraints;

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::oid::db::rfc5280::{ID_CE_NAME_CONSTRAINTS, ID_CE_SUBJECT_ALT_NAME};
use x509_cert::der::{Decode, Encode, Reader, SliceReader};
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_cert::{Certificate, Version};

use super::{chain, key, pem};
use crate::security::crypto;
use crate::security::file::{FileError, TextFile};

/// The most intermediate certificates in a chain. A longer chain is refused as untrusted.
const INTERMEDIATES_MAX: u8 = 6;

/// The checks that a TLS client makes of a server's certificate.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ServerCheck<'a> {
    /// The certificate or its issuer is in this file, and the certificate names the server.
    IssuerAndName(&'a TextFile),
    /// The certificate or its issuer is in this file. As in `redis-cli`, the name is not checked.
    Issuer(&'a TextFile),
    /// Any certificate is accepted.
    Nothing,
}

/// Returns the configuration of a client. `identity` holds the files of the client's certificate
/// chain and private key.
///
/// # Errors
/// [`FileError`] if a file is invalid, or if the key does not belong to the chain.
pub(crate) fn client_config(
    check: ServerCheck<'_>,
    identity: Option<(&TextFile, &TextFile)>,
) -> Result<Arc<ClientConfig>, FileError> {
    let builder = ClientConfig::builder_with_provider(crypto::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider supports TLS 1.2 and 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Verifier::new(check)?));
    let Some((chain_file, key_file)) = identity else {
        return Ok(Arc::new(builder.with_no_client_auth()));
    };
    let chain = chain::parse(chain_file)?;
    let key = key::parse(key_file)?;
    if !chain[0].belongs_to(&*key) {
        let source = key_file.source();
        let cause = format!("this certificate does not match the private key in {source}");
        return Err(chain_file.error_at(chain[0].line, cause));
    }
    let chain = chain.into_iter().map(|entry| entry.der).collect();
    let identity = SingleCertAndKey::from(CertifiedKey::new(chain, key));
    Ok(Arc::new(
        builder.with_client_cert_resolver(Arc::new(identity)),
    ))
}

/// Verifies a server's certificate with rustls. Falls back to OpenSSL's rules for the kinds of
/// certificate that only OpenSSL accepts, such as those of X.509 version 1.
#[derive(Debug)]
struct Verifier {
    /// The trusted root certificates. If this is `None`, any certificate is accepted.
    roots: Option<RootCertStore>,
    /// The certificates of `roots`, parsed for this module's own checks.
    trusted: Vec<Certificate>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn new(check: ServerCheck<'_>) -> Result<Self, FileError> {
        let mut verifier = Self {
            roots: None,
            trusted: Vec::new(),
            checks_name: matches!(check, ServerCheck::IssuerAndName(_)),
            algorithms: crypto::provider().signature_verification_algorithms,
        };
        if let ServerCheck::IssuerAndName(file) | ServerCheck::Issuer(file) = check {
            let certificates = certificates_in(file)?;
            verifier.trusted = parse_all(&certificates);
            let roots = verifier.roots.insert(RootCertStore::empty());
            roots.add_parsable_certificates(certificates);
            if roots.is_empty() {
                return Err(file.source().error("the file has no valid certificate"));
            }
        }
        Ok(verifier)
    }

    /// True if rustls may refuse the certificate although OpenSSL accepts it: the certificate has
    /// X.509 version 1, is marked as an authority, or is itself a trusted root.
    fn is_irregular(&self, certificate: &Certificate) -> bool {
        certificate.tbs_certificate.version == Version::V1
            || constraints::of_authority(certificate).is_some()
            || self.trusted.contains(certificate)
    }

    fn verify_irregular(
        &self,
        own: &Certificate,
        intermediates: &[Certificate],
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        constraints::check_server(own, now)?;
        let mut subject = own;
        for depth in 0..=INTERMEDIATES_MAX {
            let fields = &subject.tbs_certificate;
            if fields.issuer == fields.subject && self.trusted.contains(subject) {
                return Ok(());
            }
            if self.has_issued(subject, subject) {
                break;
            }
            // Try all matching issuers and prefer a valid one, because a renewed CA certificate may
            // be listed beside its expired predecessor.
            let candidates = self.trusted.iter().chain(intermediates);
            let checked = candidates
                .filter(|it| self.has_issued(it, subject))
                .map(|it| constraints::check_issuer(it, depth, now).map(|()| it));
            let first_valid = checked.min_by_key(Result::is_err);
            subject = first_valid.unwrap_or(Err(CertificateError::UnknownIssuer))?;
        }
        Err(CertificateError::UnknownIssuer)
    }

    /// True if `issuer` has signed `subject`. Always false for an issuer with name constraints,
    /// because this module does not enforce such constraints; only rustls does.
    fn has_issued(&self, issuer: &Certificate, subject: &Certificate) -> bool {
        let fields = &subject.tbs_certificate;
        if fields.issuer != issuer.tbs_certificate.subject
            || has_extension(issuer, ID_CE_NAME_CONSTRAINTS)
            || constraints::names_another_issuer(subject, issuer)
        {
            return false;
        }
        let (Ok(message), Some(signature)) = (fields.to_der(), subject.signature.as_bytes()) else {
            return false;
        };
        self.algorithms.all.iter().any(|it| {
            is_algorithm(&fields.signature, &it.signature_alg_id())
                && has_signed(issuer, *it, &message, signature)
        })
    }

    /// True if the certificate has no `subjectAltName`, and its subject's common name is `name`.
    /// Always false if any issuer has name constraints.
    fn has_common_name(
        &self,
        own: &Certificate,
        intermediates: &[Certificate],
        name: &ServerName<'_>,
    ) -> bool {
        let mut issuers = self.trusted.iter().chain(intermediates);
        if has_extension(own, ID_CE_SUBJECT_ALT_NAME)
            || issuers.any(|it| has_extension(it, ID_CE_NAME_CONSTRAINTS))
        {
            return false;
        }
        let name = name.to_str();
        let parts = own.tbs_certificate.subject.0.iter();
        parts.flat_map(|it| it.0.iter()).any(|it| {
            it.oid == COMMON_NAME && it.value.value().eq_ignore_ascii_case(name.as_bytes())
        })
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
        let Some(roots) = &self.roots else {
            return Ok(ServerCertVerified::assertion());
        };
        let own = Certificate::from_der(presented).ok();
        let issuers = parse_all(intermediates);
        let all = self.algorithms.all;
        let regular = ParsedCertificate::try_from(presented).and_then(|it| {
            verify_server_cert_signed_by_trust_anchor(&it, roots, intermediates, now, all)
        });
        match own.as_ref().filter(|it| self.is_irregular(it)) {
            Some(own) if regular.is_err() => self.verify_irregular(own, &issuers, now)?,
            _ => regular?,
        }
        if self.checks_name && !own.is_some_and(|it| self.has_common_name(&it, &issuers, name)) {
            let parsed = ParsedCertificate::try_from(presented);
            verify_server_name(&parsed.or(Err(CertificateError::NotValidForName))?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(own) = of_version_1(certificate) else {
            return verify_tls12_signature(message, certificate, signed, &self.algorithms);
        };
        let schemes = self.algorithms.mapping.iter();
        let mut algorithms = schemes
            .filter(|it| it.0 == signed.scheme)
            .flat_map(|it| it.1);
        if algorithms.any(|it| has_signed(&own, *it, message, signed.signature())) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(own) = of_version_1(certificate) else {
            return verify_tls13_signature(message, certificate, signed, &self.algorithms);
        };
        let key = own.tbs_certificate.subject_public_key_info.to_der();
        let key = key.or(Err(CertificateError::BadEncoding))?;
        verify_tls13_signature_with_raw_key(message, &key.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Returns the certificates of a file, without the trust settings that OpenSSL may append to each.
/// Omits each certificate whose trust settings exclude servers.
fn certificates_in(file: &TextFile) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let blocks = pem::blocks(file)?;
    let mut certificates = Vec::new();
    for block in blocks.iter().filter(|it| it.label.ends_with("CERTIFICATE")) {
        let bytes = block.decode()?;
        let first = SliceReader::new(&bytes).and_then(|mut it| it.tlv_bytes());
        let first = first
            .ok()
            .filter(|it| constraints::trusts_servers(&bytes[it.len()..]));
        certificates.extend(first.map(|it| CertificateDer::from(it.to_vec())));
    }
    Ok(certificates)
}

fn parse_all(certificates: &[CertificateDer<'_>]) -> Vec<Certificate> {
    let parsed = certificates.iter().map(|it| Certificate::from_der(it));
    parsed.flatten().collect()
}

fn of_version_1(certificate: &CertificateDer<'_>) -> Option<Certificate> {
    let parsed = Certificate::from_der(certificate).ok();
    parsed.filter(|it| it.tbs_certificate.version == Version::V1)
}

fn has_extension(certificate: &Certificate, id: ObjectIdentifier) -> bool {
    let mut extensions = certificate.tbs_certificate.extensions.iter().flatten();
    extensions.any(|it| it.extn_id == id)
}

fn has_signed(
    signer: &Certificate,
    algorithm: &dyn SignatureVerificationAlgorithm,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = &signer.tbs_certificate.subject_public_key_info;
    is_algorithm(&key.algorithm, &algorithm.public_key_alg_id())
        && (key.subject_public_key.as_bytes())
            .is_some_and(|key| algorithm.verify_signature(key, message, signature).is_ok())
}

/// True if `spelled` is rustls' encoding of `algorithm`: its DER without the leading tag and
/// length.
fn is_algorithm(algorithm: &AlgorithmIdentifierOwned, spelled: &[u8]) -> bool {
    algorithm
        .to_der()
        .is_ok_and(|it| it.get(2..) == Some(spelled))
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use rcgen::{
        CertificateParams, CertifiedIssuer, CustomExtension, DnType, ExtendedKeyUsagePurpose, IsCa,
        KeyPair, KeyUsagePurpose,
    };

    use super::*;
    use crate::security::file::FileSource;

    type Issued = CertifiedIssuer<'static, KeyPair>;

    /// Returns a certificate that has only a common name, and expires in 2100.
    fn issue(name: &str, is_authority: bool, issuer: Option<&Issued>) -> Issued {
        issue_with(name, is_authority, issuer, |_| {})
    }

    fn issue_with(
        name: &str,
        is_authority: bool,
        issuer: Option<&Issued>,
        change: impl Fn(&mut CertificateParams),
    ) -> Issued {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = rcgen::date_time_ymd(2100, 1, 1);
        if is_authority {
            params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        }
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        match issuer {
            Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer).unwrap(),
            None => CertifiedIssuer::self_signed(params, key).unwrap(),
        }
    }

    fn verify(trusted: &Issued, chain: &[&Issued], host: &str, year: u64) -> Result<(), Error> {
        let file = FileSource::new("--source-ca-file", Path::new("f")).with_text(trusted.pem());
        let verifier = Verifier::new(ServerCheck::IssuerAndName(&file)).unwrap();
        let chain: Vec<_> = chain.iter().map(|it| it.der().clone()).collect();
        let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 365 * 86_400));
        let name = ServerName::try_from(host).unwrap();
        verifier.verify_server_cert(&chain[0], &chain[1..], &name, &[], now)?;
        Ok(())
    }

    #[test]
    fn a_self_signed_certificate_needs_trust_its_name_and_its_dates() {
        for is_authority in [false, true] {
            let own = issue("old", is_authority, None);
            assert_eq!(verify(&own, &[&own], "old", 2030), Ok(()));
            assert!(verify(&own, &[&own], "other", 2030).is_err());
            assert!(verify(&own, &[&own], "old", 2110).is_err());
            let namesake = issue("old", is_authority, None);
            assert!(verify(&own, &[&namesake, &namesake], "old", 2030).is_err());
        }
    }

    #[test]
    fn a_defect_at_any_place_of_an_irregular_chain_is_refused() {
        let defects: [fn(&mut CertificateParams); 4] = [
            |it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth],
            |it| it.key_usages = vec![KeyUsagePurpose::CrlSign],
            |it| it.not_after = rcgen::date_time_ymd(2020, 1, 1),
            |it| {
                let mut unknown = CustomExtension::from_oid_content(&[1, 2, 3], vec![5, 0]);
                unknown.set_criticality(true);
                it.custom_extensions = vec![unknown];
            },
        ];
        for (number, defect) in defects.into_iter().enumerate() {
            // The fourth place is none, so that chain is sound.
            for place in 0..4 {
                let at = |own| {
                    move |it: &mut _| {
                        if own == place {
                            defect(it);
                        }
                    }
                };
                let root = issue_with("root", true, None, at(0));
                let middle = issue_with("middle", true, Some(&root), at(1));
                let own = issue_with("old", true, Some(&middle), at(2));
                let result = verify(&root, &[&own, &middle], "old", 2030);
                assert_eq!(result.is_ok(), place == 3, "{number} at {place}");
            }
        }
    }

    #[test]
    fn an_irregular_chain_must_end_at_a_root_that_allows_its_length() {
        let root = issue_with("root", true, None, |it| {
            it.is_ca = IsCa::Ca(rcgen::BasicConstraints::Constrained(0));
        });
        let middle = issue("middle", true, Some(&root));
        let own = issue("old", true, Some(&middle));
        assert_eq!(verify(&root, &[&middle], "middle", 2030), Ok(()));
        for trusted in [&root, &middle, &own] {
            assert!(verify(trusted, &[&own, &middle], "old", 2030).is_err());
        }
    }

    #[test]
    fn only_authorities_lead_from_an_irregular_certificate_to_a_trusted_one() {
        let root = issue("root", true, None);
        for is_authority in [false, true] {
            let middle = issue("middle", is_authority, Some(&root));
            let own = issue("old", true, Some(&middle));
            let result = verify(&root, &[&own, &middle], "old", 2030);
            assert_eq!(result.is_ok(), is_authority, "{result:?}");
            assert!(verify(&root, &[&own], "old", 2030).is_err());
        }
    }
}
