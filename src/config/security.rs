//! The settings that name a node's credentials.

use std::path::{Path, PathBuf};

/// The files with a node's credentials. `None` means that the feature is off.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SecuritySettings {
    /// The list of secrets with which nodes authenticate each other.
    pub cluster_secret_file: Option<PathBuf>,
    /// The TLS certificate chain that clients see. It is set if and only if `tls_key_file` is set.
    pub tls_cert_file: Option<PathBuf>,
    /// The private key of the certificate in `tls_cert_file`.
    pub tls_key_file: Option<PathBuf>,
    /// Whether a node with a certificate also serves plain HTTP.
    pub plain_http: PlainHttp,
    /// The hashes and grants of the clients' tokens.
    pub tokens_file: Option<PathBuf>,
}

impl SecuritySettings {
    /// Returns the paths of the certificate chain and of its key, if TLS is on.
    pub fn tls_files(&self) -> Option<(&Path, &Path)> {
        (self.tls_cert_file.as_deref()).zip(self.tls_key_file.as_deref())
    }
}

/// Whether a node that has a TLS certificate also serves requests over plain HTTP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum PlainHttp {
    /// Only `/health` and `/ready` are served.
    #[default]
    Refuse,
    /// Every route is served, so that clients can move to TLS one by one.
    Allow,
}

impl PlainHttp {
    /// Every choice with its name in the `plain-http` setting.
    pub const NAMED: [(&str, Self); 2] = [("refuse", Self::Refuse), ("allow", Self::Allow)];
}

/// True if `text` has the form of a PEM file, a secret or a token, and not that of a path.
pub fn resembles_credential(text: &str) -> bool {
    let is_credential = |word: &str| {
        let is_hex = word.len() >= 32 && word.bytes().all(|it| it.is_ascii_hexdigit());
        is_hex || (word.len() >= 44 && word.ends_with('='))
    };
    let mut words = text.split([',', ' ']);
    text.contains(char::is_control)
        || text.contains("-----BEGIN")
        || words.any(|word| is_credential(word.trim_start_matches(TOKEN_PREFIX)))
}

/// The prefix of every access token, which lets secret scanners recognize tokens. The rest of a
/// token is 64 hexadecimal digits.
pub const TOKEN_PREFIX: &str = "causet_";
