//! Checks the settings of the Redis port.

use super::{RawSetting, find};
use crate::config::{REDIS_KEY_ROOT, SettingSource, Settings, SettingsError};
use crate::core::id::Key;
use crate::core::store::KeyPrefixes;

/// Sessions need touches.
const LEVEL: u64 = 3;

pub(super) fn port(given: &RawSetting, settings: &Settings) -> Result<Option<u16>, SettingsError> {
    // Kubernetes sets the variable in this form beside a service with the name `causet-redis`.
    let is_service_link =
        matches!(given.source, SettingSource::Variable(_)) && given.text.starts_with("tcp://");
    if given.text.is_empty() || is_service_link {
        return Ok(None);
    }
    let port = given.port()?;
    if port == settings.address.port() {
        let expected = "a port of its own, such as 6379";
        return Err(given.invalid(&given.text, "is the port for HTTP and peers", expected));
    }
    Ok(Some(port))
}

pub(super) fn prefixes(given: &RawSetting) -> Result<KeyPrefixes, SettingsError> {
    let prefixes = given.prefixes()?;
    let is_reachable = |it: &str| match it.strip_prefix(REDIS_KEY_ROOT) {
        Some(rest) => rest
            .chars()
            .next()
            .is_none_or(|first| first.is_ascii_digit()),
        None => REDIS_KEY_ROOT.starts_with(it),
    };
    if let Some(prefix) = prefixes.iter().find(|it| !is_reachable(it)) {
        let expected = "redis/, a database, a slash and the start of keys, such as redis/1/";
        return Err(given.invalid(prefix, "matches no key of the Redis port", expected));
    }
    Ok(prefixes)
}

/// Gives a node with a Redis port the level and the key length that its clients need.
pub(super) fn raise_defaults(
    settings: &mut Settings,
    given: &[RawSetting],
) -> Result<(), SettingsError> {
    if settings.redis_port.is_none() {
        return Ok(());
    }
    if let Some(level) = find(given, "level").filter(|_| settings.level < LEVEL) {
        return Err(level.invalid(
            &level.text,
            "is too low for --redis-port",
            LEVEL.to_string(),
        ));
    }
    settings.level = settings.level.max(LEVEL);
    if find(given, "key-max-chars").is_none() {
        settings.limits.key_max_chars = Key::MAX_CHARS;
    }
    Ok(())
}
