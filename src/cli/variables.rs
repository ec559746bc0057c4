//! Environment variables, of this process or of another process. Commands read all their settings
//! from the environment through this module.

use std::collections::BTreeMap;

use crate::config::{
    REMOVED_SETTINGS, RawSetting, RemovedSetting, SETTINGS, SettingSource, trim_value,
};

/// The variable of the flag `--alone-at`.
pub(super) const ALONE_VARIABLE: &str = "CAUSET_ALONE_AT";
/// The variable of the flag `--config`.
pub(super) const CONFIG_VARIABLE: &str = "CAUSET_CONFIG";

/// The environment variables that only commands other than `causet replica` read. A node may
/// inherit them, so the node does not warn of them as unknown.
pub(super) const CLIENT_VARIABLES: [&str; 8] = [
    "CAUSET_BASE_PORT",
    "CAUSET_CA_FILE",
    "CAUSET_HEALTH_PORT",
    "CAUSET_NODE",
    "CAUSET_NODES",
    "CAUSET_SESSION",
    "CAUSET_TOKEN",
    "CAUSET_TOKEN_FILE",
];

/// A copy of a process's environment variables.
#[derive(Debug, Clone)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Reads this process's environment, and replaces invalid UTF-8 with U+FFFD. Validation can
    /// then reject such a value with an ordinary error that names the setting.
    pub(super) fn from_process() -> Self {
        let text = |bytes: std::ffi::OsString| bytes.to_string_lossy().into_owned();
        let variables = std::env::vars_os();
        Self(
            variables
                .map(|(name, value)| (text(name), text(value)))
                .collect(),
        )
    }

    /// Parses NUL-terminated `NAME=value` entries, the format of `/proc/PID/environ`.
    pub(super) fn from_block(block: &[u8]) -> Self {
        let block = String::from_utf8_lossy(block);
        let pairs = block.split('\0').filter_map(|text| text.split_once('='));
        Self(
            pairs
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        )
    }

    /// Returns the value of `name`, without surrounding blanks and quotes. An empty value counts as
    /// unset, because Docker Compose passes unset variables as empty ones. So does a port such as
    /// `tcp://10.0.0.1:6379`, which Kubernetes sets for a Service with a similar name.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        let text = trim_value(self.0.get(name)?);
        let is_service = name.ends_with("_PORT")
            && matches!(text.split_once("://"), Some(("tcp" | "udp" | "sctp", _)));
        (!text.is_empty() && !is_service).then_some(text)
    }

    /// Iterates over the sorted names of the variables that are not empty.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        let names = self.0.keys().map(String::as_str);
        names.filter(|it| self.text(it).is_some())
    }

    /// Returns the value of `name` without trimming blanks or quotes, as a password needs. An empty
    /// value counts as unset.
    pub(super) fn verbatim(&self, name: &str) -> Option<&str> {
        self.0
            .get(name)
            .map(String::as_str)
            .filter(|it| !it.is_empty())
    }

    /// Reads the environment variable `name` as the value of the setting whose flag is `flag`.
    /// Returns `None` if the variable is unset.
    fn setting_from(&self, flag: &'static str, name: &'static str) -> Option<RawSetting> {
        let text = self.text(name)?;
        Some(RawSetting::new(flag, SettingSource::Variable(name), text))
    }

    /// Returns `from_flag` if the flag was given on the command line, and otherwise the value of
    /// the environment variable `name`.
    pub(super) fn flag_or(
        &self,
        from_flag: Option<&RawSetting>,
        flag: &'static str,
        name: &'static str,
    ) -> Option<RawSetting> {
        from_flag.cloned().or_else(|| self.setting_from(flag, name))
    }

    /// Returns the unparsed value of each replica setting that has a variable in this environment.
    pub(super) fn settings(&self) -> impl Iterator<Item = RawSetting> {
        let settings = SETTINGS.iter();
        settings.filter_map(|setting| self.setting_from(setting.flag, setting.variable))
    }

    /// Fails if the variable of a removed setting is set.
    pub(super) fn check_removed(&self) -> Result<(), RemovedSetting> {
        let variables = REMOVED_SETTINGS.into_iter().map(|(_, variable)| variable);
        let mut set = variables.filter(|it| self.text(it).is_some());
        set.find_map(RemovedSetting::named).map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_with_only_blanks_and_quotes_counts_as_unset() {
        let variables = Variables::from_block(b"VIEW=\0A=\"\"\0B= \r\0C='x=y'\0");
        for name in ["VIEW", "A", "B", "D"] {
            assert_eq!(variables.text(name), None, "{name}");
        }
        assert_eq!(variables.text("C"), Some("x=y"));
        assert_eq!(variables.settings().count(), 0);
    }
}
