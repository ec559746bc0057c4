//! The certificate that a node presents to clients.
//!
//! Files that cannot serve any client are errors: a damaged or incomplete block, or a key that does
//! not belong to the first certificate. A reload therefore keeps the previous version while a file
//! is half written, or while only one of the two files has been replaced.
//!
//! A certificate that only some clients refuse, or that has expired, is used and causes a warning.
//! Refusing it would keep a restarted node from replicating, and would help no client. Only at a
//! reload does a certificate that clients accept take precedence over one that they all refuse.

mod authority;
mod chain;
mod key;
mod pem;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};

pub use self::authority::{Authority, IssueError, Issued};
use self::chain::ChainEntry;
use super::crypto;
use super::file::{FileError, FileSource, TextFile};

/// A certificate chain with its private key.
pub struct Certificate {
    source: FileSource,
    /// The node's own certificate, followed by those of its issuers.
    chain: Vec<ChainEntry>,
    config: Arc<ServerConfig>,
}

impl Certificate {
    /// Parses a chain and its key, both in PEM form. They may be the same file.
    ///
    /// # Errors
    /// [`FileError`] if either is invalid, or if they do not belong together.
    pub fn parse(chain_file: &TextFile, key_file: &TextFile) -> Result<Self, FileError> {
        let chain = chain::parse(chain_file)?;
        let key = key::parse(key_file)?;
        let cause = match chain.iter().position(|entry| entry.belongs_to(&*key)) {
            Some(0) => {
                return Ok(Self {
                    source: chain_file.source().clone(),
                    config: server_config(&chain, key),
                    chain,
                });
            }
            Some(index) => format!(
                "the chain is in the wrong order: it must start with the certificate of the \
                 private key, which is at line {}",
                chain[index].line
            ),
            None => format!(
                "this certificate does not match the private key in {}",
                key_file.source()
            ),
        };
        Err(chain_file.error_at(chain[0].line, cause))
    }

    /// Returns the configuration for a client's TLS connection.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        self.config.clone()
    }

    /// Returns the Unix time, in seconds, of the earliest expiry in the chain.
    pub fn expiry(&self) -> u64 {
        let expiries = self.chain.iter().map(ChainEntry::expiry);
        expiries.min().unwrap_or_default()
    }

    /// Returns the host names and IP addresses for which the certificate is valid.
    pub fn hosts(&self) -> Vec<String> {
        self.chain[0].hosts()
    }

    /// Checks that this certificate may replace the one in use at the Unix time `now`.
    ///
    /// # Errors
    /// [`FileError`] if clients would refuse it, while they accept the one in use.
    pub fn check_replaces(&self, in_use: &Self, now: u64) -> Result<(), FileError> {
        match self.defects(now).into_iter().next() {
            Some((line, cause)) if in_use.defects(now).is_empty() => {
                Err(self.source.with_text("").error_at(line, cause))
            }
            _ => Ok(()),
        }
    }

    /// Returns the reasons why clients refuse the chain at the Unix time `now`, with their lines.
    fn defects(&self, now: u64) -> Vec<(usize, String)> {
        let dates = self.chain.iter();
        let dates = dates.filter_map(|entry| Some((entry.line, entry.why_invalid_at(now)?)));
        let (mut causes, own) = (dates.collect::<Vec<_>>(), &self.chain[0]);
        if !own.may_identify_server() {
            let cause =
                "this certificate is not for servers: its extendedKeyUsage lacks serverAuth";
            causes.push((own.line, cause.to_owned()));
        }
        causes
    }

    /// Returns the reasons why clients may refuse the certificate at the Unix time `now`.
    pub fn warnings(&self, now: u64) -> Vec<String> {
        let (mut causes, own) = (self.defects(now), &self.chain[0]);
        if own.hosts().is_empty() {
            let cause = "this certificate has no subjectAltName, so most clients refuse it";
            causes.push((own.line, cause.to_owned()));
        }
        if own.is_authority() {
            let cause = "this certificate is marked as an authority (CA:TRUE), so some clients \
                         refuse it";
            causes.push((own.line, cause.to_owned()));
        }
        let describe = |(line, cause)| format!("{}, line {line}: {cause}", self.source);
        causes.into_iter().map(describe).collect()
    }
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Certificate").field(&self.source).finish()
    }
}

fn server_config(chain: &[ChainEntry], key: Arc<dyn SigningKey>) -> Arc<ServerConfig> {
    let chain = chain.iter().map(|entry| entry.der.clone()).collect();
    let certified = SingleCertAndKey::from(CertifiedKey::new(chain, key));
    let mut config = ServerConfig::builder_with_provider(crypto::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider supports TLS 1.2 and 1.3")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(certified));
    // rustls refuses a client that offers only other protocols, as `curl --http1.0` would.
    config.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
    Arc::new(config)
}
