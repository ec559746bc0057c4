//! The results of a merge that no interleaving gives.
//!
//! A class is no blanket excuse. Most replace certain commands by what they have amounted to, and
//! the result must then still be that of an interleaving on Redis. Four leave the value to an
//! interleaving, and name the TTL.

use super::cases::{CACHE, Case, KeyState, LISTED_DELETE, Step};
use crate::redis::story::EAST;
use crate::support::redis::Client;

/// The most classes that may explain one result together.
const COMBINED_MAX: usize = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    /// A command that its own site's copy has made void is left out.
    NoEffect,
    /// Outside a cache, a SETEX of the bytes that its site has becomes an EXPIRE.
    EqualBytes,
    /// A cache entry may be absent if both sites have set or deleted it, with different results.
    CacheMiss,
    /// A KEEPTTL becomes the TTL that its site has seen, unless it saves a session of both sites.
    KeptTtl,
    /// A collection gets a further part during the cut, so that no removal ends it.
    LastPart,
    /// If a site has created a hash, each site's HDEL removes only that site's writes of the field.
    OtherCopy,
    /// A ZADD with a condition, or the removal of a range, becomes the change that its site has seen.
    OwnSelection,
    /// The DEL of a listed set becomes the SREM of the members that its site has seen, and an EXPIRE of
    /// the emptied set is left out.
    ListedDelete,
    /// An increment is left out if it continues a share that the other site's DEL has ended.
    EndedShare,
    /// The TTL may be that of the last EXPIRE, although a share outlasts the other site's reset.
    UnseenShare,
    /// The TTL may be that of a site whose INCR, SADD or ZADD has followed the other site's DEL.
    OutlastsDelete,
    /// The TTL may be that of a site which has SET a counter, despite the other site's EXPIRE.
    ResetCounter,
    /// The TTL may be the longer one of the two sites, if one has created a counter or collection.
    TwoDeadlines,
}

impl Class {
    pub(super) const ALL: [Self; 13] = [
        Self::NoEffect,
        Self::EqualBytes,
        Self::CacheMiss,
        Self::KeptTtl,
        Self::LastPart,
        Self::OtherCopy,
        Self::OwnSelection,
        Self::ListedDelete,
        Self::EndedShare,
        Self::UnseenShare,
        Self::OutlastsDelete,
        Self::ResetCounter,
        Self::TwoDeadlines,
    ];

    /// Returns the start of the class's row in the manual.
    pub(super) fn title(self) -> &'static str {
        match self {
            Self::NoEffect => "A command without effect",
            Self::EqualBytes => "Equal bytes",
            Self::CacheMiss => "A cache entry",
            Self::KeptTtl => "KEEPTTL",
            Self::LastPart => "Removing the last",
            Self::OtherCopy => "HDEL",
            Self::OwnSelection => "Conditions and ranges",
            Self::ListedDelete => "DEL of a listed set",
            Self::EndedShare => "An ended share",
            Self::UnseenShare => "An unseen share",
            Self::OutlastsDelete => "INCR, SADD and ZADD",
            Self::ResetCounter => "A counter's SET",
            Self::TwoDeadlines => "Two incarnations",
        }
    }
}

impl Step {
    fn word(&self, index: usize) -> &str {
        self.command.split(' ').nth(index).unwrap_or_default()
    }

    fn assigns(&self) -> bool {
        matches!(self.word(0), "SET" | "SETEX" | "MSET")
    }

    /// DEL, and SADD of a member that exists, are writes even if their site sees no change.
    fn is_void(&self) -> bool {
        let is_set = self.before.value.as_ref().is_some_and(|it| it.0 == "set");
        let always_writes = self.word(0) == "DEL" || self.word(0) == "SADD" && is_set;
        self.before == self.after && !always_writes
    }

    /// True if the step has created its key, or may have replaced it with a PUT.
    fn begins_incarnation(&self) -> bool {
        let is_lasting = self.before.ttl.is_none() && self.after.ttl.is_none();
        let replaces = self.word(0) == "MSET" || self.assigns() && is_lasting;
        self.after.exists() && (!self.before.exists() || replaces)
    }

    fn creates_parts(&self) -> bool {
        let has_parts = self.word(0).contains("INCRBY")
            || matches!(self.word(0), "HSET" | "SADD" | "ZADD")
            || self.word(3) == "NX";
        has_parts && !self.before.exists()
    }

    fn selects_members(&self) -> bool {
        self.word(0).starts_with("ZREMRANGE")
            || self.word(0) == "ZADD" && matches!(self.word(2), "NX" | "XX" | "GT")
    }

    /// Returns the plain ZADD or ZREM of the members that the step has selected, if any.
    fn plain_change(&self) -> Option<String> {
        if self.is_void() {
            None
        } else if self.word(0) == "ZADD" {
            Some(format!("ZADD k {} {}", self.word(3), self.word(4)))
        } else {
            let is_removed = |name: &&str| self.after.ranked_members().all(|it| it != *name);
            let removed: Vec<_> = self.before.ranked_members().filter(is_removed).collect();
            Some(format!("ZREM k {}", removed.join(" ")))
        }
    }

    fn resets_part(&self) -> bool {
        matches!(self.word(0), "HSET" | "HDEL" | "ZADD" | "ZREM")
    }

    fn resets_counter(&self) -> bool {
        self.word(0) == "SET" && self.word(2).parse::<i64>().is_ok() && self.word(3).is_empty()
    }

    fn saves_equal_bytes(&self) -> bool {
        self.word(0) == "SETEX" && self.before.value == self.after.value
    }
}

/// True for an increment of the field or member that other steps reset.
fn adds_share(command: &str) -> bool {
    command.starts_with("HINCRBY") || command.starts_with("ZINCRBY") && command.ends_with(" a")
}

impl Case {
    fn steps_at(&self, site: usize) -> impl DoubleEndedIterator<Item = &Step> {
        self.steps.iter().filter(move |it| it.site == site)
    }

    /// Returns what the step with this index amounts to under `classes`.
    fn command(&self, index: usize, classes: &[Class]) -> Option<String> {
        let step = &self.steps[index];
        let has = |class| classes.contains(&class);
        let finds_emptied_set = step.is_void()
            && !step.before.exists()
            && self
                .steps_at(step.site)
                .any(|it| it.command == LISTED_DELETE);
        if has(Class::NoEffect) && step.is_void()
            || has(Class::ListedDelete) && finds_emptied_set
            || has(Class::EndedShare) && self.continues_ended_share(index)
        {
            None
        } else if has(Class::EqualBytes) && self.database != CACHE && step.saves_equal_bytes() {
            Some(format!("EXPIRE k {}", step.word(2)))
        } else if has(Class::KeptTtl)
            && step.word(3) == "KEEPTTL"
            && (self.database == CACHE || self.steps.iter().any(Step::begins_incarnation))
        {
            let option = step.before.ttl.map(|it| format!(" EX {it}"));
            Some(
                step.command
                    .replace(" KEEPTTL", &option.unwrap_or_default()),
            )
        } else if has(Class::OwnSelection) && step.selects_members() {
            step.plain_change()
        } else if has(Class::ListedDelete) && step.command == LISTED_DELETE {
            Some(format!("SREM k {}", step.before.contents()?))
        } else if has(Class::OtherCopy) && self.removes_own_copy(index) {
            Some(step.command.replace(" f", &format!(" f{}", step.site)))
        } else {
            Some(step.command.clone())
        }
    }

    /// A DEL ends the shares that began before it.
    fn continues_ended_share(&self, index: usize) -> bool {
        let site = self.steps[index].site;
        let mut has_share = site == EAST && self.start.iter().any(|it| adds_share(it));
        let mut is_ended = false;
        for step in &self.steps[..index] {
            let deletes = step.word(0) == "DEL";
            if step.site != site {
                is_ended |= has_share && deletes;
            } else if deletes || step.resets_part() {
                has_share = false;
                is_ended = false;
            } else {
                has_share |= adds_share(&step.command);
            }
        }
        is_ended && adds_share(&self.steps[index].command)
    }

    /// True if the hash has a new incarnation, and this step or a later one of its site removes `f`.
    fn removes_own_copy(&self, index: usize) -> bool {
        let removes = |it: &Step| it.site == self.steps[index].site && it.command == "HDEL k f";
        self.steps.iter().any(Step::creates_parts) && self.steps[index..].iter().any(removes)
    }

    /// Returns the commands that add and remove a further part, if a step removes one.
    fn further_part(&self) -> Option<(&'static str, &'static str)> {
        self.steps.iter().find_map(|step| match step.word(0) {
            "HDEL" => Some(("HSET k further 1", "HDEL k further")),
            "SREM" | "SMEMBERS" => Some(("SADD k further", "SREM k further")),
            "ZREM" | "ZREMRANGEBYSCORE" | "ZREMRANGEBYRANK" => {
                Some(("ZADD k inf further", "ZREM k further"))
            }
            _ => None,
        })
    }

    /// True if `class` gives the result its TTL.
    fn has_ttl_of(&self, class: Class) -> bool {
        let last = |site| &self.steps_at(site).next_back().unwrap().after;
        let mut sites = (0..2).filter(|&it| last(it).exists() && last(it).ttl == self.result.ttl);
        sites.any(|site| match class {
            Class::OutlastsDelete => (self.steps.iter())
                .skip_while(|it| it.site == site || it.word(0) != "DEL")
                .any(|it| {
                    it.site == site
                        && matches!(
                            it.word(0),
                            "INCRBY" | "INCRBYFLOAT" | "SADD" | "ZADD" | "ZINCRBY"
                        )
                }),
            Class::ResetCounter => {
                self.steps
                    .iter()
                    .rfind(|it| it.resets_counter())
                    .is_some_and(|it| it.site == site)
                    && self.steps_at(1 - site).any(|it| it.word(0) == "EXPIRE")
            }
            Class::UnseenShare => {
                let outlasts_reset = |it: &Step| {
                    adds_share(&it.command) && self.steps_at(1 - it.site).any(Step::resets_part)
                };
                let last_touch = self.steps.iter().rfind(|it| it.word(0) == "EXPIRE");
                self.steps.iter().any(outlasts_reset)
                    && last_touch.is_some_and(|it| it.site == site)
            }
            Class::TwoDeadlines => {
                let end = |site| last(site).ttl.unwrap_or(u64::MAX);
                self.steps.iter().any(Step::creates_parts) && end(site) > end(1 - site)
            }
            _ => false,
        })
    }

    fn is_cache_miss(&self) -> bool {
        let replaces = |it: &&Step| it.word(0) == "DEL" || it.assigns() && !it.is_void();
        let [east, west] = [0, 1].map(|site| self.steps_at(site).rfind(replaces));
        let differ = east
            .zip(west)
            .is_some_and(|(a, b)| a.after.value != b.after.value);
        self.database == CACHE && differ && !self.result.exists()
    }
}

/// A connection to `redis-server`.
pub(super) struct Oracle(pub(super) Client);

impl Oracle {
    /// Returns the fewest classes that explain the result. An interleaving needs none.
    pub(super) fn classify(&mut self, case: &Case) -> Option<Vec<Class>> {
        let mut subsets = vec![Vec::new()];
        for class in Class::ALL {
            let small = subsets
                .clone()
                .into_iter()
                .filter(|it| it.len() < COMBINED_MAX);
            subsets.extend(small.map(|it| [it, vec![class]].concat()));
        }
        subsets.sort_by_key(Vec::len);
        subsets.into_iter().find(|it| self.explains(it, case))
    }

    fn explains(&mut self, classes: &[Class], case: &Case) -> bool {
        if classes.contains(&Class::CacheMiss) {
            return case.is_cache_miss();
        }
        let mut sequences = [Vec::new(), Vec::new()];
        for (index, step) in case.steps.iter().enumerate() {
            sequences[step.site].extend(case.command(index, classes));
        }
        let has_own_ttl = classes.iter().any(|it| case.has_ttl_of(*it));
        let (addition, removal) = case
            .further_part()
            .filter(|_| classes.contains(&Class::LastPart))
            .unzip();
        interleavings(&sequences[0], &sequences[1])
            .iter()
            .any(|order| {
                let commands = (case.start.iter().map(String::as_str))
                    .chain(addition)
                    .chain(order.iter().map(String::as_str))
                    .chain(removal);
                let state =
                    KeyState::after(&mut self.0, "k", ["DEL k"].into_iter().chain(commands));
                state.value == case.result.value && (has_own_ttl || state.ttl == case.result.ttl)
            })
    }
}

fn interleavings(first: &[String], second: &[String]) -> Vec<Vec<String>> {
    if first.is_empty() || second.is_empty() {
        return vec![[first, second].concat()];
    }
    let mut orders = Vec::new();
    for (leading, other) in [(first, second), (second, first)] {
        let (head, tail) = leading.split_at(1);
        orders.extend(
            interleavings(tail, other)
                .iter()
                .map(|it| [head, it].concat()),
        );
    }
    orders
}
