//! Cryptographic primitives. This is the only module of the server that calls the cryptography
//! library directly. The library is aws-lc-rs, the default provider of rustls.

use std::sync::{Arc, LazyLock};

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use aws_lc_rs::signature::Ed25519KeyPair;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::sign::any_eddsa_type;
use rustls::sign::SigningKey;

/// Returns the provider for every rustls configuration.
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> =
        LazyLock::new(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    PROVIDER.clone()
}

/// Compares two byte strings in constant time, so the duration does not reveal where they differ.
pub fn are_equal(one: &[u8], other: &[u8]) -> bool {
    aws_lc_rs::constant_time::verify_slices_are_equal(one, other).is_ok()
}

/// Returns the SHA-256 hash of `bytes`.
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, bytes).as_ref());
    hash
}

/// Returns the Ed25519 key whose seed is the output of HKDF-SHA256 (RFC 5869) for these inputs.
pub(super) fn derive_ed25519(secret: &[u8], salt: &[u8], info: &[u8]) -> Arc<dyn SigningKey> {
    let derive = || {
        let extracted = Salt::new(HKDF_SHA256, salt).extract(secret);
        let mut seed = [0; 32];
        let info = [info];
        let expanded = extracted.expand(&info, HKDF_SHA256).ok()?;
        expanded.fill(&mut seed).ok()?;
        let pair = Ed25519KeyPair::from_seed_unchecked(&seed).ok()?;
        any_eddsa_type(&pair.to_pkcs8v1().ok()?.as_ref().into()).ok()
    };
    derive().expect("any 32 bytes are an Ed25519 seed")
}

/// Seeds the library's random generator, which takes about 100 ms of CPU once in each process. The
/// first handshake would otherwise seed the generator, and hold up the heartbeats on its thread.
pub(super) fn seed_generator() {
    random_bytes();
}

/// Returns 32 bytes from a cryptographically secure generator.
///
/// # Panics
/// If the operating system supplies no randomness.
pub fn random_bytes() -> [u8; 32] {
    let mut bytes = [0; 32];
    aws_lc_rs::rand::fill(&mut bytes).expect("the operating system supplies randomness");
    bytes
}
