//! The settings that name a node's credentials, and the rules between them.

use std::path::{Path, PathBuf};

use super::validate::find;
use super::{RawSetting, Settings, SettingsError};

/// The files with a node's credentials. `None` means that the feature is off.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SecuritySettings {
    /// The list of secrets with which nodes authenticate each other.
    pub cluster_secret_file: Option<PathBuf>,
    /// The certificate chain for clients. It is set exactly if `tls_key_file` is.
    pub tls_cert_file: Option<PathBuf>,
    /// The private key of that certificate.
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

/// The treatment of plain HTTP by a node that has a certificate.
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

impl RawSetting {
    /// Parses the value as the path of a file with credentials.
    ///
    /// # Errors
    /// Fails if it is empty, or looks like the credential itself. The error does not quote it.
    pub fn credential_path(&self) -> Result<PathBuf, SettingsError> {
        if self.text.is_empty() {
            return Err(self.invalid("", "is not a path", "the path of a file"));
        }
        if resembles_credential(&self.text) {
            return Err(SettingsError::CredentialAsPath { from: self.source });
        }
        Ok(PathBuf::from(&self.text))
    }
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

/// The start of every token, by which secret scanners can find one. 64 hexadecimal digits follow.
pub const TOKEN_PREFIX: &str = "causet_";

/// Checks that no given setting lacks another one that it needs.
pub(super) fn check_rules(settings: &Settings, given: &[RawSetting]) -> Result<(), SettingsError> {
    const PAIR: &str = "a certificate and its private key belong together";
    const PEERS: &str = "without a secret, any client could bypass the tokens by posing as a \
                         peer; create one with `causet secret`";
    let mut rules = vec![
        ("tls-cert-file", "tls-key-file", PAIR),
        ("tls-key-file", "tls-cert-file", PAIR),
    ];
    if settings.view.len() > 1 {
        rules.push(("tokens-file", "cluster-secret-file", PEERS));
    }
    for (flag, needed, reason) in rules {
        if let (Some(setting), None) = (find(given, flag), find(given, needed)) {
            return Err(SettingsError::Incomplete {
                from: setting.source,
                needed,
                reason,
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::SettingSource;

    fn validate(flags: &[(&'static str, &str)]) -> Result<Settings, String> {
        let flags = [("socket-address", "10.0.0.1:1")].iter().chain(flags);
        let given =
            flags.map(|(flag, text)| RawSetting::new(flag, SettingSource::Flag(flag), text));
        Settings::validated(&given.collect::<Vec<_>>()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_certificate_needs_its_key_and_a_cluster_with_tokens_needs_a_secret() {
        let (tokens, view) = (("tokens-file", "tokens"), ("view", "10.0.0.2:1"));
        for (flags, needed) in [
            (&[("tls-cert-file", "cert")][..], "--tls-key-file"),
            (&[("tls-key-file", "key")], "--tls-cert-file"),
            (&[tokens, view], "--cluster-secret-file"),
        ] {
            let error = validate(flags).unwrap_err();
            assert!(error.contains(&format!("needs {needed}")), "{error}");
        }
        assert!(validate(&[tokens]).is_ok());
        assert!(validate(&[tokens, view, ("cluster-secret-file", "secret")]).is_ok());
    }

    #[test]
    fn a_credential_in_place_of_a_path_is_refused_and_not_repeated() {
        let hex = "0123456789abcdef".repeat(4);
        for text in [
            hex.clone(),
            format!("none, {hex}"),
            format!("{TOKEN_PREFIX}{hex}"),
            format!("{}0123=", "Ab/".repeat(13)),
            "-----BEGIN PRIVATE KEY-----\n0123".to_owned(),
        ] {
            let error = validate(&[("cluster-secret-file", &text)]).unwrap_err();
            assert!(error.contains("path") && !error.contains("0123"), "{error}");
        }
        assert!(validate(&[("cluster-secret-file", &format!("/run/{hex}"))]).is_ok());
    }
}
