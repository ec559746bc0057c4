//! Describes the prefixes in a node's settings that cover other keys than the operator may expect.

use crate::config::{RawSetting, Settings, matches_redis_keys};
use crate::core::store::REDIS_KEY_ROOT;

const FLAGS: [&str; 4] = ["evict", "redis-sessions", "redis-local", "redis-global"];

/// Returns one line for each doubtful prefix.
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
    let rest = prefix.strip_prefix(REDIS_KEY_ROOT)?;
    // No other database's number is the start of a longer one.
    if rest == "1" {
        return Some("also covers the databases 10 to 15; for database 1, use redis/1/".into());
    }
    if !matches_redis_keys(prefix) {
        return Some(
            "matches no key of the Redis port; a database from 0 to 15 and a slash must follow \
             redis/, as in redis/0/lock:"
                .into(),
        );
    }
    let (database, name) = rest.split_once('/')?;
    let lacks_cache = settings.evict == settings.redis_sessions;
    (flag == "redis-sessions" && !name.is_empty() && lacks_cache).then(|| {
        format!(
            "lets a full store evict these sessions, but no cache entry beside them; add --evict \
             {REDIS_KEY_ROOT}{database}/"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{SettingSource, SettingsError};

    fn warnings_for(flags: &[(&'static str, &str)]) -> Result<String, SettingsError> {
        let site = [("socket-address", "10.0.0.1:1"), ("redis-site", "east")];
        let flags = site.iter().chain(flags);
        let given: Vec<_> = flags
            .map(|(flag, text)| RawSetting::new(flag, SettingSource::Flag(flag), text))
            .collect();
        Ok(warnings(&Settings::validated(&given)?, &given).join("\n"))
    }

    #[test]
    fn a_prefix_without_a_database_gets_a_warning_or_an_error() {
        for prefix in ["redis/0:lock:", "redis/16/", "redis/01/"] {
            for flag in ["evict", "redis-local", "redis-global"] {
                let line = warnings_for(&[(flag, prefix)]).unwrap();
                assert!(line.starts_with(&format!("--{flag} {prefix} matches no key")));
            }
            let error = warnings_for(&[("redis-sessions", prefix)]).unwrap_err();
            assert!(error.to_string().contains("matches no key"), "{error}");
        }
        for prefix in ["*", "redis/", "redis/0", "redis/15/"] {
            assert_eq!(warnings_for(&[("redis-sessions", prefix)]).unwrap(), "");
        }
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
