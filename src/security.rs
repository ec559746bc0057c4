//! The credentials of a node: the cluster secret, the certificate for clients, and the tokens.
//!
//! Each comes from a file and is [reloaded](reload) when that file changes. This module parses the
//! files and builds rustls' configurations. It opens no connection and authorizes no route:
//! `transport` and `http` do that with the [`Security`] that they are given.
//!
//! Invariants:
//! - Tokens are never in force while the node accepts unauthenticated peers, because the routes for
//!   peers can read and write every key.
//! - No error, log line or `Debug` output contains a secret, a private key or a token.
//!
//! `SECURITY.md` states what these credentials guard against.

pub mod certificate;
pub mod crypto;
pub mod directory;
pub mod file;
pub mod peer_key;
pub mod reload;
pub mod secret;
pub mod tokens;

use self::certificate::Certificate;
use self::file::{FileError, FileSource};
use self::reload::{Reloaded, Reloader};
use self::secret::SecretList;
use self::tokens::Tokens;
use crate::config::{PlainHttp, SecuritySettings};
use crate::time::{SystemClock, WallClock};

/// The current credentials of one node. Clones follow the same files.
#[derive(Debug, Clone)]
pub struct Security {
    /// The secrets that peers authenticate with.
    pub secrets: Reloaded<SecretList>,
    /// The certificate for clients. `None` if the node serves clients only plain HTTP.
    pub certificate: Option<Reloaded<Certificate>>,
    /// The tokens of clients. `None` if requests need no token.
    pub tokens: Option<Reloaded<Tokens>>,
    /// True if a client must use TLS for every route except `/health` and `/ready`.
    pub requires_tls: bool,
}

impl Default for Security {
    /// Returns the credentials of a node that accepts every peer and every client.
    fn default() -> Self {
        Self {
            secrets: Reloaded::fixed(SecretList::plain()),
            certificate: None,
            tokens: None,
            requires_tls: false,
        }
    }
}

impl Security {
    /// Reads the files that `settings` name. Once the returned reloader is started, the credentials
    /// follow changes to those files.
    ///
    /// # Errors
    /// [`FileError`] for the first file that is unreadable or invalid.
    pub fn load(settings: &SecuritySettings) -> Result<(Self, Reloader), FileError> {
        if *settings != SecuritySettings::default() {
            crypto::seed_generator();
        }
        let mut reloader = Reloader::default();
        let has_tokens = settings.tokens_file.is_some();
        let secrets = match &settings.cluster_secret_file {
            Some(path) => {
                let sources = [FileSource::new("--cluster-secret-file", path)];
                reloader.follow(sources, move |[file]| SecretList::parse(file, !has_tokens))?
            }
            // Tokens require authenticated peers. If there is no secret file, the node generates a
            // random secret that no other node has, so the node runs alone.
            None if has_tokens => Reloaded::fixed(SecretList::unshared()),
            None => Reloaded::fixed(SecretList::plain()),
        };
        let certificate = settings.tls_files().map(|(chain, key)| {
            let chain = FileSource::new("--tls-cert-file", chain);
            let sources = [chain, FileSource::new("--tls-key-file", key)];
            reloader.follow_checked(
                sources,
                |[chain, key]| Certificate::parse(chain, key),
                |new, in_use| new.check_replaces(in_use, SystemClock.now_ms() / 1000),
            )
        });
        let tokens = settings.tokens_file.as_ref().map(|path| {
            let sources = [FileSource::new("--tokens-file", path)];
            reloader.follow_in_part(sources, |[file]| Tokens::parse_valid_lines(file))
        });
        let security = Self {
            secrets,
            requires_tls: certificate.is_some() && settings.plain_http == PlainHttp::Refuse,
            certificate: certificate.transpose()?,
            tokens: tokens.transpose()?,
        };
        if let Some(certificate) = &security.certificate {
            reloader.on_poll(log_new_warnings(certificate.clone()));
        }
        Ok((security, reloader))
    }
}

/// Returns a task that logs each warning about the certificate once. A warning can arise without a
/// change of the files, because the certificate expires.
fn log_new_warnings(certificate: Reloaded<Certificate>) -> impl FnMut() + Send {
    let mut logged = Vec::new();
    move || {
        let warnings = certificate.current().warnings(SystemClock.now_ms() / 1000);
        for warning in warnings.iter().filter(|it| !logged.contains(*it)) {
            log::warn!("{warning}");
        }
        logged = warnings;
    }
}
