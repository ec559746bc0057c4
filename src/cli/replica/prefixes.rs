//! Warns about key prefixes in a node's settings that may not match the keys that the operator
//! meant.

use crate::config::{RawSetting, Settings, matches_redis_keys};
use crate::core::accounting::databases::REDIS_KEY_ROOT;

const FLAGS: [&str; 3] = ["evict", "redis-sessions", "redis-global"];

/// Returns one warning for each key prefix in the settings that looks like a mistake.
pub(super) fn warnings(settings: &Settings, given: &[RawSetting]) -> Vec<String> {
    let mut warnings = Vec::new();
    for raw in given.iter().filter(|it| FLAGS.contains(&it.flag)) {
        for prefix in raw.prefixes().unwrap_or_default().iter() {
            let doubt = doubt_about(prefix, raw.flag, settings);
            warnings.extend(doubt.map(|it| format!("--{} {prefix} {it}", raw.flag)));
        }
    }
    let assigned = settings.redis_home.prefixes();
    for prefix in assigned.iter() {
        let is_evictable = |it: &str| it.starts_with(prefix) || prefix.starts_with(it);
        let doubt = if settings.evict.iter().any(is_evictable) {
            Some("covers evictable keys, which take no pops or streams; give the queues a database of their own".to_owned())
        } else {
            doubt_about(prefix, "redis-home", settings)
        };
        warnings.extend(doubt.map(|it| format!("the prefix {prefix} of --redis-home {it}")));
    }
    warnings
}

fn doubt_about(prefix: &str, flag: &str, settings: &Settings) -> Option<String> {
    if prefix.contains('|') {
        return Some("is taken for one prefix; separate prefixes by commas".into());
    }
    let Some(rest) = prefix.strip_prefix(REDIS_KEY_ROOT) else {
        let is_mistaken = settings.redis_port.is_some() && resembles_redis_prefix(prefix);
        return is_mistaken.then(|| {
            "matches no key of the Redis port, where key K of database N is redis/N/K, as in \
             redis/1/cache:"
                .into()
        });
    };
    let (database, name) = rest.split_once('/')?;
    let lacks_cache = settings.evict == settings.redis_sessions;
    (flag == "redis-sessions" && !name.is_empty() && lacks_cache).then(|| {
        format!(
            "lets a full store evict these sessions, but no cache entry beside them; add --evict \
             {REDIS_KEY_ROOT}{database}/"
        )
    })
}

/// True if `prefix` matches no key of the Redis port, but seems meant to. Such a prefix looks like
/// a Redis key name, a database number, or a misspelt `redis/`.
fn resembles_redis_prefix(prefix: &str) -> bool {
    let start = prefix.trim_start_matches('/').to_ascii_lowercase();
    let segment = start.split('/').next().unwrap_or_default();
    let is_database = segment.trim_start_matches("db").parse::<u8>().is_ok();
    let is_similar = segment.starts_with("redis") || segment.contains(':') || is_database;
    is_similar && !matches_redis_keys(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{SettingSource, SettingsError};

    fn warnings_for(flags: &[(&'static str, &str)]) -> Result<String, SettingsError> {
        let address = [("socket-address", "10.0.0.1:1")];
        let flags = address.iter().chain(flags);
        let given: Vec<_> = flags
            .map(|(flag, text)| RawSetting::new(flag, SettingSource::Flag(flag), text))
            .collect();
        Ok(warnings(&Settings::validated(&given)?, &given).join("\n"))
    }

    #[test]
    fn a_prefix_without_a_database_is_refused() {
        for prefix in ["redis/0:lock:", "redis/16/", "redis/01/"] {
            for flag in ["evict", "redis-global", "redis-sessions"] {
                let error = warnings_for(&[(flag, prefix)]).unwrap_err();
                assert!(error.to_string().contains("matches no key"), "{error}");
            }
        }
        for prefix in ["*", "redis/", "redis/0", "redis/15/"] {
            assert_eq!(warnings_for(&[("redis-sessions", prefix)]).unwrap(), "");
        }
    }

    #[test]
    fn a_prefix_in_another_notation_gets_a_warning() {
        let port = ("redis-port", "6379");
        for (flag, prefix, cause) in [
            ("evict", "cache:", "matches no key"),
            ("evict", "1/", "matches no key"),
            ("evict", "db1", "matches no key"),
            ("evict", "/redis/1/", "matches no key"),
            ("evict", "Redis/1/", "matches no key"),
            ("redis-global", "redis/0/a:|b:", "by commas"),
        ] {
            let line = warnings_for(&[port, (flag, prefix)]).unwrap();
            assert!(line.contains(cause), "{prefix}: {line}");
        }
        for prefix in ["*", "redis", "cache/", "pages/en:", "redis/1/cache:"] {
            assert_eq!(warnings_for(&[port, ("evict", prefix)]).unwrap(), "");
        }
        assert_eq!(warnings_for(&[("evict", "cache:")]).unwrap(), "");
    }

    #[test]
    fn sessions_that_are_the_only_evictable_keys_get_a_warning() {
        let sessions = ("redis-sessions", "redis/2/sess:");
        let line = warnings_for(&[sessions]).unwrap();
        assert!(line.ends_with("add --evict redis/2/"), "{line}");
        assert_eq!(
            warnings_for(&[sessions, ("evict", "redis/2/")]).unwrap(),
            ""
        );
    }
}
