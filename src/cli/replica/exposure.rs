//! Warns about a node that is reachable from the network without authentication or encryption.

use std::net::IpAddr;

use crate::config::Settings;
use crate::security::Security;

/// Returns one line that names each missing protection and its setting. Returns `None` if none is
/// missing, or if only this machine can reach the node.
pub(super) fn warning(settings: &Settings, security: &Security) -> Option<String> {
    let interface = match settings.listen.map(|ip| IpAddr::to_canonical(&ip)) {
        Some(ip) if ip.is_loopback() => return None,
        Some(ip) if !ip.is_unspecified() => ip.to_string(),
        _ => "all interfaces".to_owned(),
    };
    let clients = "any client can read and write all keys and change the view (set --tokens-file)";
    let redis = settings
        .redis_port
        .filter(|_| !settings.is_redis_loopback_only())
        .filter(|_| security.tokens.is_none() || !security.requires_tls);
    let redis = redis.map(|port| format!("the same holds for the Redis port {port}"));
    let gaps = [
        peer_gap(settings, security),
        security.tokens.is_none().then_some(clients),
        traffic_gap(security),
        redis.as_deref(),
    ];
    let gaps = gaps.into_iter().flatten().collect::<Vec<_>>().join("; ");
    (!gaps.is_empty()).then(|| format!("listening on {interface} without full protection: {gaps}"))
}

fn peer_gap(settings: &Settings, security: &Security) -> Option<&'static str> {
    let gap = match settings.security.cluster_secret_file {
        Some(_) => "any host can pose as a node (remove `none` from --cluster-secret-file)",
        None => "any host can pose as a node (set --cluster-secret-file)",
    };
    security.secrets.current().accepts_plain().then_some(gap)
}

fn traffic_gap(security: &Security) -> Option<&'static str> {
    let gap = match (&security.certificate, &security.tokens) {
        (Some(_), _) => "clients may still use plain HTTP (set --plain-http refuse)",
        (None, Some(_)) => {
            "clients send their tokens unencrypted (set --tls-cert-file and --tls-key-file)"
        }
        (None, None) => "clients' traffic is unencrypted (set --tls-cert-file and --tls-key-file)",
    };
    (!security.requires_tls).then_some(gap)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::config::{RawSetting, SettingSource};
    use crate::security::directory::CredentialsDirectory;
    use crate::security::file::FileSource;

    fn warning_for(flags: &[(&'static str, &str)]) -> String {
        let flags = [("socket-address", "10.0.0.1:1")].iter().chain(flags);
        let given =
            flags.map(|(flag, text)| RawSetting::new(flag, SettingSource::Flag(flag), text));
        let settings = Settings::validated(&given.collect::<Vec<_>>()).unwrap();
        let (security, _) = Security::load(&settings.security).unwrap();
        warning(&settings, &security).unwrap_or_default()
    }

    #[test]
    fn only_a_node_beyond_loopback_is_warned_about() {
        for ip in ["127.0.0.1", "127.0.0.9", "::1"] {
            assert_eq!(warning_for(&[("listen", ip)]), "");
        }
        assert!(warning_for(&[("listen", "10.0.0.1")]).contains("on 10.0.0.1 "));
        assert!(warning_for(&[("listen", "::")]).contains("on all interfaces "));
    }

    #[test]
    fn the_warning_names_exactly_the_settings_that_are_missing() {
        let temporary = tempfile::tempdir().unwrap();
        let files = CredentialsDirectory::at(temporary.path());
        files.complete(&[]).unwrap();
        let path = |file: &FileSource| file.path().display().to_string();
        let paths = [&files.secret, &files.certificate, &files.key, &files.tokens].map(path);
        let secret = ("cluster-secret-file", &*paths[0]);
        let cert = ("tls-cert-file", &*paths[1]);
        let key = ("tls-key-file", &*paths[2]);
        let tokens = ("tokens-file", &*paths[3]);
        let allow = ("plain-http", "allow");
        let names = |flags: &[(&'static str, &str)], expected: &[&str]| {
            let line = warning_for(flags);
            assert_eq!(line.matches('(').count(), expected.len(), "{line}");
            assert!(expected.iter().all(|it| line.contains(it)), "{line}");
        };
        names(
            &[],
            &["--cluster-secret-file", "--tokens-file", "--tls-cert"],
        );
        names(&[secret, cert, key], &["--tokens-file"]);
        names(&[tokens], &["tokens unencrypted"]);
        names(&[secret, cert, key, tokens, allow], &["--plain-http"]);
        names(&[secret, cert, key, tokens], &[]);
        fs::write(files.secret.path(), "none").unwrap();
        names(&[secret, cert, key], &["remove `none`", "--tokens-file"]);
    }
}
