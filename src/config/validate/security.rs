//! Validates the settings that name a node's credentials, and the rules between them.

use std::path::PathBuf;

use super::{RawSetting, find};
use crate::config::credentials::NODE_FILES;
use crate::config::{Settings, SettingsError, resembles_credential};

impl RawSetting {
    /// Parses the value as the path of a file with credentials.
    ///
    /// # Errors
    /// Fails if the value is empty, or looks like the credential itself. The error does not quote
    /// the value.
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

/// Returns `given`, plus a path setting for each file in the `--credentials` directory. A setting
/// such as `--tokens-file` overrides the directory's file, unless that setting comes from a source
/// of lower precedence than `--credentials` does.
pub(super) fn expand_directory(given: &[RawSetting]) -> Result<Vec<RawSetting>, SettingsError> {
    let mut all = given.to_vec();
    let Some(credentials) = given.iter().find(|it| it.flag == "credentials") else {
        return Ok(all);
    };
    let directory = credentials.credential_path()?;
    for (flag, name) in NODE_FILES {
        all.push(RawSetting {
            flag,
            source: credentials.source,
            text: directory.join(name).to_string_lossy().into(),
        });
    }
    all.sort_by_key(|it| it.source.precedence());
    Ok(all)
}

/// Fails if a security setting is given without another one that it requires, such as a certificate
/// without its key.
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
    use crate::config::{SettingSource, TOKEN_PREFIX};

    fn validate(flags: &[(&'static str, &str)]) -> Result<Settings, String> {
        let flags = [("socket-address", "10.0.0.1:1")].iter().chain(flags);
        let given =
            flags.map(|(flag, text)| RawSetting::new(flag, SettingSource::Flag(flag), text));
        Settings::validated(&given.collect::<Vec<_>>()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_certificate_needs_its_key_and_a_cluster_with_tokens_needs_a_secret() {
        let tokens = ("tokens-file", "tokens");
        let view = ("view", "10.0.0.2:1");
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
