//! The checks that OpenSSL makes of each certificate in a server's chain, apart from signatures.

use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use x509_cert::der::asn1::{AnyRef, BitStringRef};
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc5280::{
    ANY_EXTENDED_KEY_USAGE, ID_CE_BASIC_CONSTRAINTS, ID_CE_CERTIFICATE_POLICIES,
    ID_CE_EXT_KEY_USAGE, ID_CE_KEY_USAGE, ID_CE_SUBJECT_ALT_NAME, ID_KP_SERVER_AUTH,
};
use x509_cert::der::{Decode, Tag, Tagged};
use x509_cert::ext::pkix::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectKeyIdentifier,
};
use x509_cert::{Certificate, Version};

/// The OID of the Netscape certificate type extension, a predecessor of the extended key usage.
/// `NETSCAPE_SERVER` is the bit in that extension that marks a TLS server.
const NETSCAPE_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");
const NETSCAPE_SERVER: u8 = 0x40;

/// The extensions that may be marked as critical. Any other critical extension makes a certificate
/// invalid.
const KNOWN_EXTENSIONS: [ObjectIdentifier; 6] = [
    ID_CE_BASIC_CONSTRAINTS,
    ID_CE_CERTIFICATE_POLICIES,
    ID_CE_EXT_KEY_USAGE,
    ID_CE_KEY_USAGE,
    ID_CE_SUBJECT_ALT_NAME,
    NETSCAPE_TYPE,
];

type Verdict = Result<(), CertificateError>;

/// Checks the server's own certificate.
pub(super) fn check_server(certificate: &Certificate, now: UnixTime) -> Verdict {
    check_any(certificate, now, |usage| {
        usage.digital_signature() || usage.key_encipherment() || usage.key_agreement()
    })?;
    let extensions = certificate.tbs_certificate.extensions.iter().flatten();
    let mut types = extensions.filter(|it| it.extn_id == NETSCAPE_TYPE);
    require_purpose(types.all(|it| {
        let bits = BitStringRef::from_der(it.extn_value.as_bytes());
        bits.is_ok_and(|it| {
            it.raw_bytes()
                .first()
                .is_some_and(|it| it & NETSCAPE_SERVER != 0)
        })
    }))
}

/// Checks the certificate of an issuer. `depth` is the number of intermediate certificates between
/// the issuer and the server's certificate.
pub(super) fn check_issuer(certificate: &Certificate, depth: u8, now: UnixTime) -> Verdict {
    let fields = &certificate.tbs_certificate;
    // A self-issued certificate of X.509 version 1 counts as a CA, because that version has no
    // extension that could mark it as one.
    let is_old_root = fields.version == Version::V1 && fields.issuer == fields.subject;
    let allows_depth = |it: BasicConstraints| it.path_len_constraint.is_none_or(|max| depth <= max);
    if !is_old_root && !of_authority(certificate).is_some_and(allows_depth) {
        return Err(CertificateError::UnknownIssuer);
    }
    check_any(certificate, now, |usage| usage.key_cert_sign())
}

fn check_any(certificate: &Certificate, now: UnixTime, allows: fn(KeyUsage) -> bool) -> Verdict {
    let fields = &certificate.tbs_certificate;
    if now.as_secs() > fields.validity.not_after.to_unix_duration().as_secs() {
        return Err(CertificateError::Expired);
    }
    if now.as_secs() < fields.validity.not_before.to_unix_duration().as_secs() {
        return Err(CertificateError::NotValidYet);
    }
    let mut extensions = fields.extensions.iter().flatten();
    if extensions.any(|it| it.critical && !KNOWN_EXTENSIONS.contains(&it.extn_id)) {
        return Err(CertificateError::UnhandledCriticalExtension);
    }
    let usage = fields.get::<KeyUsage>();
    require_purpose(usage.is_ok_and(|it| it.is_none_or(|(_, usage)| allows(usage))))?;
    let purposes = fields.get::<ExtendedKeyUsage>();
    let serves = |(_, purposes): (bool, ExtendedKeyUsage)| purposes.0.contains(&ID_KP_SERVER_AUTH);
    require_purpose(purposes.is_ok_and(|it| it.is_none_or(serves)))
}

fn require_purpose(is_allowed: bool) -> Verdict {
    is_allowed
        .then_some(())
        .ok_or(CertificateError::InvalidPurpose)
}

/// Returns the basic constraints of a certificate that is marked as an authority, or else `None`.
pub(super) fn of_authority(certificate: &Certificate) -> Option<BasicConstraints> {
    let fields = &certificate.tbs_certificate;
    let (_, constraints) = fields.get::<BasicConstraints>().ok()??;
    constraints.ca.then_some(constraints)
}

/// True if `subject` identifies its issuer by another key or serial number than those of `issuer`.
pub(super) fn names_another_issuer(subject: &Certificate, issuer: &Certificate) -> bool {
    let Ok(Some((_, named))) = subject.tbs_certificate.get::<AuthorityKeyIdentifier>() else {
        return false;
    };
    let issuer = &issuer.tbs_certificate;
    let own_key = issuer.get::<SubjectKeyIdentifier>().ok().flatten();
    let keys = named.key_identifier.zip(own_key);
    keys.is_some_and(|(named, (_, own))| named != own.0)
        || (named.authority_cert_serial_number).is_some_and(|it| it != issuer.serial_number)
}

/// False if the trust `settings` forbid using the certificate to verify servers. OpenSSL appends
/// these settings to the certificate in a `TRUSTED CERTIFICATE` PEM block. They begin with two
/// optional lists: the trusted purposes, and the rejected purposes (ASN.1 tag 0).
pub(super) fn trusts_servers(settings: &[u8]) -> bool {
    let lists = Vec::<AnyRef>::from_der(settings).unwrap_or_default();
    lists.iter().all(|list| {
        let purposes = AnyRef::new(Tag::Sequence, list.value());
        let purposes = purposes.and_then(AnyRef::decode_as::<Vec<ObjectIdentifier>>);
        let is_for_servers = |it: &_| [ID_KP_SERVER_AUTH, ANY_EXTENDED_KEY_USAGE].contains(it);
        let has_servers = purposes.is_ok_and(|it| it.iter().any(is_for_servers));
        match list.tag() {
            Tag::Sequence => has_servers,
            Tag::ContextSpecific { .. } => !has_servers,
            _ => true,
        }
    })
}
