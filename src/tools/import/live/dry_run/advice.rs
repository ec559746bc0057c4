//! Recommends the command-line flags that causet nodes need to replace the source Redis.
//!
//! The list of flags is complete: a node can be started with exactly these flags. If the source
//! does not show what a database is used for, the advice chooses flags that lose no session and no
//! job.

use std::collections::BTreeSet;

use super::survey::KeySurvey;
use crate::config::{Limits, ReplicationSettings};
use crate::prose::pluralize;
use crate::tools::import::live::source::ServerInfo;

const MIB: u64 = 1 << 20;

/// The bytes that a write request needs besides the value: for the key, the condition and the
/// causal metadata.
const WRITE_OVERHEAD_BYTES: usize = 16 << 10;

/// The greatest value of `--body-max-bytes`.
const BODY_MAX_BYTES: u64 = 1 << 30;

/// The example name that the recommended flags use for `--redis-site`.
const SITE: &str = "east";

/// The flags that a dry run recommends for the nodes, with reasons and warnings.
#[derive(Debug, Default)]
pub(super) struct Advice {
    /// Each flag with its value.
    flags: Vec<String>,
    reasons: Vec<String>,
    /// The ways in which the nodes will differ from the source, even with the flags.
    pub(super) warnings: Vec<String>,
    /// The databases from which the nodes should evict.
    pub(super) evicting: BTreeSet<u32>,
    /// The databases that are known to have job queues or streams.
    pub(super) queues: BTreeSet<u32>,
}

impl Advice {
    /// Chooses the flags for the Redis that `info` and `keys` describe. `has_queues` is true if
    /// that Redis has run pop commands or written to streams, which suggests job queues.
    pub(super) fn of(info: &ServerInfo, keys: &KeySurvey, has_queues: bool) -> Self {
        let mut advice = Self::default();
        advice.add("redis-port", "6379", "");
        advice.add("redis-site", SITE, "use one name for each region");
        advice.add("data-dir", "causet-data", "use a directory for each node");
        let reason = "commands do not wait for the disk";
        advice.add("sync", "background", reason);
        if has_queues {
            advice.add_homes(keys);
        } else {
            advice.warn_of_lists(keys);
        }
        let policy = info.text("maxmemory_policy");
        if policy.is_empty() || info.text("maxmemory").is_empty() {
            advice.warnings.push(
                "not examined: eviction, because INFO lacks maxmemory or its policy; if Redis \
                 evicts keys of database N, add --redis-sessions redis/N/"
                    .to_owned(),
            );
        } else if info.number("maxmemory") > 0 && policy != "noeviction" {
            advice.add_eviction(keys, policy, has_queues);
        }
        advice.add_limits(info, keys);
        advice
    }

    /// Returns one line with all flags, followed by lines with the reasons for the flags.
    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = vec![self.flags.join(" "), String::new()];
        lines.extend(self.reasons.iter().cloned());
        lines
    }

    fn add(&mut self, flag: &str, value: &str, reason: &str) {
        self.flags.push(format!("--{flag} {value}"));
        self.reasons
            .extend((!reason.is_empty()).then(|| format!("--{flag}: {reason}")));
    }

    /// Adds `--redis-home`, which assigns the databases with job queues to one site. An empty queue
    /// has no key, so its database may be unknown; the advice then has a warning.
    fn add_homes(&mut self, keys: &KeySurvey) {
        let found = keys.databases.iter().filter(|(_, it)| it.has_elements);
        self.queues = found.map(|(number, _)| *number).collect();
        self.queues.extend(keys.only_database);
        self.queues.extend(&keys.with_workers);
        let homes = if self.queues.is_empty() {
            self.warnings.push(format!(
                "the applications use job queues, but all are empty, so the flags give every \
                 database one home; narrow that to --redis-home {SITE}=redis/N/, where N has \
                 the queues"
            ));
            format!("{SITE}=redis/")
        } else {
            let others = keys.databases.keys().filter(|it| !self.queues.contains(it));
            let others = prefixes(&others.copied().collect(), "");
            if !others.is_empty() {
                self.warnings.push(format!(
                    "an empty queue without a connected worker cannot be found; if there is one \
                     under {others}, add its prefix to --redis-home, or its pops will be refused"
                ));
            }
            prefixes(&self.queues, &format!("{SITE}="))
        };
        let reason = "job queues and streams need one home; give each further region a database \
            of its own";
        self.add("redis-home", &homes, reason);
    }

    /// Warns that lists and streams may be job queues even though Redis' statistics show no pop
    /// command. Redis may have restarted since the workers last ran.
    fn warn_of_lists(&mut self, keys: &KeySurvey) {
        let found = keys.databases.iter().filter(|(_, it)| it.has_elements);
        let homes = prefixes(&found.map(|it| *it.0).collect(), &format!("{SITE}="));
        if !homes.is_empty() {
            self.warnings.push(format!(
                "Redis has lists or streams, but has counted no pop; if they are job queues, add \
                 --redis-home {homes}"
            ));
        }
    }

    fn add_eviction(&mut self, keys: &KeySurvey, policy: &str, has_queues: bool) {
        let mut used: BTreeSet<u32> = keys.databases.keys().copied().collect();
        if used.is_empty() {
            used.insert(keys.only_database.unwrap_or(0));
        }
        for number in used {
            let lasting = keys.databases.get(&number).map_or(0, |it| it.lasting_keys);
            let obstacle = if has_queues && self.queues.is_empty() || self.queues.contains(&number)
            {
                "it may hold job queues, which must not be evicted".to_owned()
            } else if lasting > 0 && policy.starts_with("volatile") {
                let keys = pluralize(lasting, "key");
                format!("causet would also evict its {keys} without a TTL")
            } else {
                self.evicting.insert(number);
                continue;
            };
            self.warnings.push(format!(
                "Redis evicts ({policy}), but the flags evict nothing from database {number}, \
                 because {obstacle}; if its keys fill the store, writes and logins are refused, so \
                 give the cache a database of its own, and add --evict redis/N/ for that"
            ));
        }
        if !self.evicting.is_empty() {
            let reason = format!(
                "Redis evicts ({policy}), and the keys may include sessions; for a database that \
                 holds only a cache, use --evict in its place"
            );
            self.add("redis-sessions", &prefixes(&self.evicting, ""), &reason);
        }
    }

    fn add_limits(&mut self, info: &ServerInfo, keys: &KeySurvey) {
        let limits = Limits::default();
        if let Some(body) = raised_body_bytes(keys) {
            let size = |bytes: u64| format!("{}mb", bytes / MIB);
            self.add("body-max-bytes", &size(body), "for the largest value");
            let queues = ReplicationSettings::default();
            for (flag, default, needed) in [
                ("outbox-max-bytes", queues.outbox_max_bytes, body),
                ("buffer-max-bytes", queues.buffer_max_bytes, body),
                ("bodies-max-bytes", limits.bodies_max_bytes, 3 * body),
            ] {
                if needed > default as u64 {
                    self.add(flag, &size(needed), "for the largest value");
                }
            }
        }
        let clients = info.number("connected_clients");
        if 2 * clients > limits.connections_max as u64 {
            let reason = format!("for {clients} clients");
            self.add("connections-max", &(2 * clients).to_string(), &reason);
        }
    }
}

fn prefixes(databases: &BTreeSet<u32>, lead: &str) -> String {
    let prefixes = databases.iter().map(|it| format!("{lead}redis/{it}/"));
    prefixes.collect::<Vec<_>>().join(",")
}

/// Returns the `--body-max-bytes` that the largest value needs, or `None` if the default suffices.
pub(super) fn raised_body_bytes(keys: &KeySurvey) -> Option<u64> {
    let bytes = keys.largest_bytes + WRITE_OVERHEAD_BYTES;
    (bytes > Limits::default().body_max_bytes)
        .then(|| (bytes as u64).next_multiple_of(MIB).min(BODY_MAX_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{RawSetting, SETTINGS, SettingSource, Settings};
    use crate::tools::import::live::dry_run::survey::DatabaseSize;

    /// Returns a survey of database 0 with sessions, 1 with a lasting key, and 2 with a list.
    fn survey() -> KeySurvey {
        let mut keys = KeySurvey::default();
        for number in 0..3 {
            let size = DatabaseSize {
                lasting_keys: u64::from(number > 0),
                has_elements: number == 2,
                ..DatabaseSize::default()
            };
            keys.databases.insert(number, size);
        }
        keys
    }

    /// Returns the advice, and the settings of a node that follows it.
    fn follow(policy: &str, keys: &KeySurvey, has_queues: bool) -> (Advice, Settings) {
        let info = ServerInfo::parse(&format!("maxmemory:1000\nmaxmemory_policy:{policy}"));
        let advice = Advice::of(&info, keys, has_queues);
        let line = format!("--socket-address 10.0.0.1:1 {}", advice.lines()[0]);
        let words: Vec<_> = line.split(' ').collect();
        let given = words.chunks(2).map(|pair| {
            let setting = SETTINGS.iter().find(|it| it.flag == &pair[0][2..]).unwrap();
            RawSetting::new(setting.flag, SettingSource::Flag(setting.flag), pair[1])
        });
        let settings = Settings::validated(&given.collect::<Vec<_>>()).unwrap();
        (advice, settings)
    }

    #[test]
    fn no_job_is_evicted_and_no_key_that_redis_would_keep() {
        for (policy, has_queues, evicted, warnings) in [
            ("noeviction", true, "", 1),
            ("allkeys-lru", false, "redis/0/ redis/1/ redis/2/", 1),
            ("allkeys-lfu", true, "redis/0/ redis/1/", 2),
            ("volatile-lru", true, "redis/0/", 3),
            ("", false, "", 2),
        ] {
            let (advice, settings) = follow(policy, &survey(), has_queues);
            let sessions: Vec<_> = settings.redis_sessions.names().collect();
            assert_eq!(sessions.join(" "), evicted, "{policy}");
            assert_eq!(advice.warnings.len(), warnings, "{policy}");
            assert_eq!(settings.redis_home.is_empty(), !has_queues);
        }
    }

    #[test]
    fn empty_queues_have_a_home_in_any_database() {
        let (advice, settings) = follow("allkeys-lru", &KeySurvey::default(), true);
        assert_eq!(
            settings.redis_home.names().collect::<String>(),
            "east=redis/"
        );
        assert!(settings.evict.is_empty());
        assert!(advice.warnings[0].contains("all are empty"));
    }

    #[test]
    fn the_limits_for_a_large_value_agree_with_each_other() {
        for mebibytes in [9, 100, 700] {
            let mut keys = survey();
            keys.largest_bytes = mebibytes << 20;
            let (_, settings) = follow("noeviction", &keys, false);
            assert!(settings.limits.body_max_bytes > keys.largest_bytes);
        }
    }
}
