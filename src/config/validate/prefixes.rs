//! Parses the lists of key prefixes, and refuses a prefix that cannot match the intended keys.

use super::{RawSetting, trim_value};
use crate::config::SettingsError;
use crate::core::accounting::databases::{DATABASES, REDIS_KEY_ROOT};
use crate::core::accounting::prefixes::KeyPrefixes;

impl RawSetting {
    /// Parses the value as a list of key prefixes.
    ///
    /// # Errors
    /// Fails if the list is empty, or if a prefix looks like a pattern or like several prefixes.
    pub fn prefixes(&self) -> Result<KeyPrefixes, SettingsError> {
        self.prefixes_like("the start of keys, such as cache/, comma-separated; or * alone")
    }

    pub(super) fn prefixes_like(&self, expected: &str) -> Result<KeyPrefixes, SettingsError> {
        let mut prefixes = Vec::new();
        for part in self.text.split(',').map(trim_value) {
            let defect = match part {
                "" => continue,
                KeyPrefixes::ALL_KEYS => {
                    prefixes.push("");
                    continue;
                }
                _ if part.contains('*') => Some("has a wildcard"),
                _ if part.contains(char::is_control) => Some("has a control character"),
                _ if part.contains(char::is_whitespace) => Some("has a blank"),
                _ => prefix_defect(part),
            };
            if let Some(defect) = defect {
                return Err(self.invalid(part, defect, expected));
            }
            prefixes.push(part);
        }
        if prefixes.is_empty() {
            return Err(self.invalid(&self.text, "names no prefix", expected));
        }
        Ok(KeyPrefixes::new(prefixes))
    }
}

/// Returns a phrase that says why `prefix` would not match the keys that its author means.
pub(crate) fn prefix_defect(prefix: &str) -> Option<&'static str> {
    const SEVERAL: &str = "looks like several prefixes";
    if prefix.contains([',', ';']) {
        return Some(SEVERAL);
    }
    if prefix.ends_with('*') {
        return Some("has a wildcard");
    }
    match prefix.strip_prefix(REDIS_KEY_ROOT)? {
        // No other number from 0 to 15 is the start of another.
        "1" => Some("also covers the databases 10 to 15, unlike redis/1/"),
        // A token's grants on channels.
        rest if rest.starts_with("channels") => None,
        _ if !matches_redis_keys(prefix) => {
            Some("matches no key of the Redis port, whose keys begin with redis/0/ to redis/15/")
        }
        rest if rest.contains(REDIS_KEY_ROOT) => Some(SEVERAL),
        rest if rest.contains(['?', '[']) || rest.ends_with('%') => Some("has a wildcard"),
        _ => None,
    }
}

/// True if a key of the Redis port can start with `prefix`.
pub(crate) fn matches_redis_keys(prefix: &str) -> bool {
    (0..DATABASES)
        .map(|it| format!("{REDIS_KEY_ROOT}{it}/"))
        .any(|root| root.starts_with(prefix) || prefix.starts_with(&root))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_that_misses_its_keys_has_a_defect() {
        for (prefix, cause) in [
            ("redis/0:lock:", "matches no key"),
            ("redis/16/", "matches no key"),
            ("redis/01/", "matches no key"),
            ("redis/1", "10 to 15"),
            ("a/,b/", "several"),
            ("redis/0/a:;b:", "several"),
            ("redis/0/a:|redis/0/b:", "several"),
            ("redis/0/lock:[0-9]", "wildcard"),
            ("cart/*", "wildcard"),
        ] {
            let defect = prefix_defect(prefix).unwrap_or_default();
            assert!(defect.contains(cause), "{prefix}: {defect}");
        }
        for prefix in [
            "redis/",
            "redis/0",
            "redis/15/a|",
            "redis/channels/a",
            "pages/en?",
        ] {
            assert_eq!(prefix_defect(prefix), None, "{prefix}");
        }
    }
}
