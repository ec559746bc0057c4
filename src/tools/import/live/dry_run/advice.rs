//! Recommends the settings that causet nodes need to replace the source Redis: as lines for the
//! file of `causet init`, and as the complete flags of a node without that file.
//!
//! If the source does not show what a database is used for, the advice chooses settings that lose
//! no session and no job.

use std::collections::BTreeSet;

use super::survey::KeySurvey;
use crate::config::{Limits, ReplicationSettings};
use crate::prose::{and_list, pluralize};
use crate::tools::import::live::source::ServerInfo;

const MIB: u64 = 1 << 20;

/// The bytes that a write request needs besides the value: for the key, the condition and the
/// causal metadata.
const WRITE_OVERHEAD_BYTES: usize = 16 << 10;

/// The greatest value of `--body-max-bytes`.
const BODY_MAX_BYTES: u64 = 1 << 30;

/// The example name of a region.
const SITE: &str = "east";

/// The commands by which the source's clients have taken jobs, according to its statistics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Pops {
    #[default]
    None,
    /// Pops of lists, or writes to streams.
    Elements,
    /// Pops of sorted sets, and perhaps of lists too.
    Members,
}

/// The settings that a dry run recommends for the nodes, with reasons and warnings.
#[derive(Debug, Default)]
pub(super) struct Advice {
    /// Each limit's name and value, and the reason for it.
    limits: Vec<(&'static str, String, String)>,
    /// The ways in which the nodes will differ from the source, even with these settings.
    pub(super) warnings: Vec<String>,
    /// The databases from which the nodes should evict.
    pub(super) evicting: BTreeSet<u32>,
    /// The databases that have, or may have, job queues or streams.
    pub(super) queues: BTreeSet<u32>,
}

impl Advice {
    /// Chooses the settings for the Redis that `info`, `keys` and `pops` describe.
    pub(super) fn of(info: &ServerInfo, keys: &KeySurvey, pops: Pops) -> Self {
        let mut advice = Self {
            queues: keys.databases_with(|it| it.has_sorted_queue),
            ..Self::default()
        };
        if pops == Pops::None {
            advice.warn_of_lists(keys);
        } else {
            advice.add_queues(keys, pops);
        }
        let policy = info.text("maxmemory_policy");
        if policy.is_empty() || info.text("maxmemory").is_empty() {
            advice.warnings.push(
                "not examined: eviction, because INFO lacks maxmemory or its policy; if Redis \
                 evicts keys of database N, add N = \"sessions\" to [redis-db]"
                    .to_owned(),
            );
        } else if info.number("maxmemory") > 0 && policy != "noeviction" {
            advice.add_eviction(keys, policy);
        }
        advice.add_limits(info, keys);
        advice
    }

    /// Returns the lines for the configuration file, with a comment above each group.
    pub(super) fn file_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.limits.is_empty() {
            lines.push(
                "# Add these above the first table of the file from `causet init`.".to_owned(),
            );
            let limits = self.limits.iter();
            lines.extend(
                limits.map(|(name, value, reason)| format!("{name} = {value:?}  # {reason}")),
            );
        }
        lines.push(
            "# Replace this table, unless the applications move to its databases.".to_owned(),
        );
        lines.push("[redis-db]".to_owned());
        let roles = self.roles();
        lines
            .extend(roles.map(|(number, role, reason)| format!("{number} = {role:?}  # {reason}")));
        lines
    }

    /// Returns the flags of a node that has no such file.
    pub(super) fn flags(&self) -> String {
        let common = format!(
            "--redis-port 6379 --redis-site {SITE} --data-dir causet-data --sync background"
        );
        let roles = self
            .roles()
            .map(|(number, role, _)| format!("{number}={role}"));
        let roles = roles.collect::<Vec<_>>().join(",");
        let roles = (!roles.is_empty()).then(|| format!("--redis-db {roles}"));
        let limits = (self.limits.iter()).map(|(name, value, _)| format!("--{name} {value}"));
        let flags = std::iter::once(common).chain(roles).chain(limits);
        flags.collect::<Vec<_>>().join(" ")
    }

    /// Iterates over the databases that need a role, each with that role and the reason.
    fn roles(&self) -> impl Iterator<Item = (u32, String, &'static str)> {
        self.queues.union(&self.evicting).map(|&number| {
            if self.queues.contains(&number) {
                let reason =
                    "name the region of the workers; each further one needs its own database";
                (number, format!("queue:{SITE}"), reason)
            } else {
                let reason = "Redis evicts these keys; if none is a session, write \"cache\"";
                (number, "sessions".to_owned(), reason)
            }
        })
    }

    /// Finds the databases with job queues. An empty queue has no key, so its database may be
    /// unknown; the advice then has a warning.
    fn add_queues(&mut self, keys: &KeySurvey, pops: Pops) {
        let found = keys
            .databases_with(|it| it.has_elements || pops == Pops::Members && it.has_sorted_sets);
        self.queues.extend(found);
        self.queues.extend(keys.only_database);
        self.queues.extend(&keys.with_workers);
        let others = &keys.databases_with(|_| true) - &self.queues;
        if self.queues.is_empty() {
            self.queues = others;
            self.queues.insert(0);
            self.warnings.push(
                "the applications use job queues, but all are empty, so each database in use gets \
                 the role queue; give that role to the database with the queues, and to no other"
                    .to_owned(),
            );
        } else if !others.is_empty() {
            self.warnings.push(format!(
                "an empty queue without a connected worker cannot be found; if there is one in \
                 database {}, give that the role queue, or several regions refuse its pops",
                and_list(others)
            ));
        }
    }

    /// Warns that lists and streams may be job queues even though Redis' statistics show no pop
    /// command. Redis may have restarted since the workers last ran.
    fn warn_of_lists(&mut self, keys: &KeySurvey) {
        let found = &keys.databases_with(|it| it.has_elements) - &self.queues;
        if !found.is_empty() {
            let lines = and_list(found.iter().map(|it| format!("{it} = \"queue:{SITE}\"")));
            self.warnings.push(format!(
                "Redis has lists or streams, but has counted no pop; if they are job queues, add \
                 {lines} to [redis-db]"
            ));
        }
    }

    fn add_eviction(&mut self, keys: &KeySurvey, policy: &str) {
        let mut used: BTreeSet<u32> = keys.databases.keys().copied().collect();
        if used.is_empty() {
            used.insert(keys.only_database.unwrap_or(0));
        }
        for number in used {
            let lasting = keys.databases.get(&number).map_or(0, |it| it.lasting_keys);
            let obstacle = if self.queues.contains(&number) {
                "it may hold job queues, which must not be evicted".to_owned()
            } else if lasting > 0 && policy.starts_with("volatile") {
                let keys = pluralize(lasting, "key");
                format!("causet would also evict its {keys} without a TTL")
            } else {
                self.evicting.insert(number);
                continue;
            };
            self.warnings.push(format!(
                "Redis evicts ({policy}), but the settings evict nothing from database {number}, \
                 because {obstacle}; if its keys fill the store, writes and logins are refused, so \
                 give the cache a database of its own, with the role cache"
            ));
        }
    }

    fn add(&mut self, name: &'static str, value: &str, reason: &str) {
        self.limits
            .push((name, value.to_owned(), reason.to_owned()));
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
        let advice = Advice::of(
            &info,
            keys,
            if has_queues {
                Pops::Elements
            } else {
                Pops::None
            },
        );
        let line = format!("--socket-address 10.0.0.1:1 {}", advice.flags());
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
    fn empty_queues_have_a_home_in_any_database_in_use() {
        let mut keys = survey();
        keys.databases.remove(&2);
        let (advice, settings) = follow("allkeys-lru", &keys, true);
        assert_eq!(
            settings.redis_home.names().collect::<Vec<_>>(),
            ["east=redis/0/", "east=redis/1/"]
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
