//! The settings that earlier releases had.
//!
//! A node that is given one of them does not start, so that nobody relies on an effect that the
//! setting no longer has. They are not in [`SETTINGS`](super::SETTINGS), and so appear in no help,
//! manual page or completion script.

/// The flag, without the leading dashes, and the environment variable of each removed setting.
pub(crate) const REMOVED_SETTINGS: [(&str, &str); 6] = [
    ("level", "CAUSET_LEVEL"),
    ("join-sessions-max", "CAUSET_JOIN_SESSIONS_MAX"),
    ("join-session-ms", "CAUSET_JOIN_SESSION_MS"),
    ("probe-period-ms", "CAUSET_PROBE_PERIOD_MS"),
    ("probe-rtt-ms", "CAUSET_PROBE_RTT_MS"),
    ("redis-local", "CAUSET_REDIS_LOCAL"),
];

/// A removed setting that the operator has given, named by its flag, its variable or its key in the
/// configuration file. The node does not start.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0} is no longer a setting; remove it")]
pub(crate) struct RemovedSetting(String);

impl RemovedSetting {
    /// Returns the error for `name`, if that is the flag (with its dashes), the variable or the key
    /// of a removed setting.
    pub(crate) fn named(name: &str) -> Option<Self> {
        let mut removed = REMOVED_SETTINGS.into_iter();
        removed
            .any(|(flag, variable)| name.trim_prefix("--") == flag || name == variable)
            .then(|| Self(name.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::SETTINGS;

    #[test]
    fn no_current_setting_has_a_removed_name() {
        for name in SETTINGS.iter().flat_map(|it| [it.flag, it.variable]) {
            assert_eq!(RemovedSetting::named(name), None);
        }
    }
}
