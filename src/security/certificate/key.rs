//! Reads the private key of a certificate.

use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::sign::SigningKey;

use super::pem::{self, Block};
use crate::security::crypto;
use crate::security::file::{FileError, TextFile};

/// Returns the only private key in `file`. Other blocks, such as certificates and `EC PARAMETERS`,
/// are ignored.
pub(super) fn parse(file: &TextFile) -> Result<Arc<dyn SigningKey>, FileError> {
    let blocks = pem::blocks(file)?;
    let mut keys = blocks.iter().filter(|it| it.label.ends_with("PRIVATE KEY"));
    match (keys.next(), keys.next()) {
        (Some(key), None) => load(key),
        (_, Some(second)) => Err(second.error("this is a second private key; keep only one")),
        (None, None) => Err(blocks[0].error(why_no_key(blocks[0].label))),
    }
}

fn load(block: &Block<'_>) -> Result<Arc<dyn SigningKey>, FileError> {
    if block.is_encrypted() {
        return Err(block.error(
            "the private key is encrypted with a passphrase; decrypt it with \
             `openssl pkey -in FILE -out key.pem`",
        ));
    }
    if block.label.starts_with("OPENSSH ") {
        return Err(block.error("this is a key for SSH, not the key of a certificate"));
    }
    // Detect the format (PKCS#8, PKCS#1 or SEC1) from the decoded bytes, because some tools write
    // the wrong PEM label.
    let der = PrivateKeyDer::try_from(block.decode()?).ok();
    let key = der.and_then(|der| crypto::provider().key_provider.load_private_key(der).ok());
    key.ok_or_else(|| {
        block.error(
            "the private key is damaged or of an unsupported kind; use RSA with 2048 to 8192 \
             bits, ECDSA with P-256, P-384 or P-521, or Ed25519",
        )
    })
}

fn why_no_key(label: &str) -> &'static str {
    match label {
        "CERTIFICATE" => "this is a certificate, and the file has no private key",
        "PUBLIC KEY" | "RSA PUBLIC KEY" => "this is a public key, and the file has no private key",
        _ if label.ends_with("CERTIFICATE REQUEST") => {
            "this is a certificate signing request, and the file has no private key"
        }
        _ => "the file has no block with a private key",
    }
}
