//! Environment variables, of this process or of another one. No other place reads them.

use std::collections::HashMap;

use crate::config::{RawSetting, SETTINGS, SettingSource, trim_value};

/// By name.
#[derive(Debug)]
pub(super) struct Variables(HashMap<String, String>);

impl Variables {
    /// Those of this process. Bytes that are no UTF-8 become U+FFFD, which no setting takes, so they are refused by name too.
    pub(super) fn own() -> Self {
        let text = |bytes: std::ffi::OsString| bytes.to_string_lossy().into_owned();
        let variables = std::env::vars_os();
        Self(
            variables
                .map(|(name, value)| (text(name), text(value)))
                .collect(),
        )
    }

    /// From `NAME=value` texts, each ended by a zero byte: so the kernel keeps those of a process.
    pub(super) fn from_block(block: &[u8]) -> Self {
        let block = String::from_utf8_lossy(block);
        let pairs = block.split('\0').filter_map(|text| text.split_once('='));
        Self(
            pairs
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        )
    }

    /// What `name` says. An empty variable counts as not set: Compose passes those so that are not.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        let text = trim_value(self.0.get(name)?);
        (!text.is_empty()).then_some(text)
    }

    /// What `name` says for the flag that means the same.
    fn given(&self, flag: &'static str, name: &'static str) -> Option<RawSetting> {
        let text = self.text(name)?;
        Some(RawSetting::new(flag, SettingSource::Variable(name), text))
    }

    /// What a flag gave, else what `name` says for it.
    pub(super) fn flag_or(
        &self,
        given: Option<&RawSetting>,
        flag: &'static str,
        name: &'static str,
    ) -> Option<RawSetting> {
        given.cloned().or_else(|| self.given(flag, name))
    }

    /// All that they say of a replica's settings.
    pub(super) fn settings(&self) -> impl Iterator<Item = RawSetting> {
        let settings = SETTINGS.iter();
        settings.filter_map(|setting| self.given(setting.flag, setting.variable))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_that_is_empty_but_for_blanks_and_quotes_is_not_set() {
        let variables = Variables::from_block(b"VIEW=\0A=\"\"\0B= \r\0C='x=y'\0");
        for name in ["VIEW", "A", "B", "D"] {
            assert_eq!(variables.text(name), None, "{name}");
        }
        assert_eq!(variables.text("C"), Some("x=y"));
        assert_eq!(variables.settings().count(), 0);
    }
}
