//! The scripts that a node knows by their hashes, and the order in which it sends them to its peers
//! (ADR 49).
//!
//! Scripts are classed by their [`ScriptUse`]: only run by EVAL, loaded by SCRIPT LOAD, or called
//! by EVALSHA. When the cache is full, the class with the most bytes loses its least recently used
//! script. A client that keeps generating new scripts thus displaces no script that other clients
//! call by hash.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::core::wire::relay::ScriptUse;
use crate::redis::lua::{Script, ScriptHash};

/// The memory of a cached script, apart from its source.
const ENTRY_BYTES: usize = 320;

/// A logical time: a counter of the uses and changes of a cache.
pub(crate) type Moment = u64;

#[derive(Debug)]
struct CachedScript {
    script: Arc<Script>,
    usage: ScriptUse,
    used_at: Moment,
    changed_at: Moment,
    /// True if a client of this node has caused the latest change to this entry. Only such changes
    /// are passed on, because peers get all other changes directly from the node where they were
    /// made.
    is_own: bool,
}

/// The cached scripts that have the same [`ScriptUse`], in LRU order, with their total size.
#[derive(Debug, Default)]
struct UsageClass {
    by_recency: BTreeMap<Moment, ScriptHash>,
    bytes: usize,
}

/// A change to the script cache that must be sent to a peer.
#[derive(Debug)]
pub(crate) enum ScriptChange {
    Flushed,
    Added(Arc<Script>, ScriptUse),
}

#[derive(Debug, Default)]
pub(crate) struct ScriptCache {
    scripts: BTreeMap<ScriptHash, CachedScript>,
    shares: [UsageClass; 3],
    changes: BTreeMap<Moment, ScriptHash>,
    /// The moment of the latest SCRIPT FLUSH by a client of this node.
    flushed_at: Moment,
    now: Moment,
    bytes_max: usize,
}

impl ScriptCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            ..Self::default()
        }
    }

    pub(crate) fn now(&self) -> Moment {
        self.now
    }

    pub(crate) fn bytes(&self) -> usize {
        self.shares.iter().map(|it| it.bytes).sum()
    }

    pub(crate) fn get(&self, hash: &ScriptHash) -> Option<Arc<Script>> {
        self.scripts.get(hash).map(|it| it.script.clone())
    }

    /// Adds a script, or records its use. Returns true if the cache has changed in a way that peers
    /// must learn.
    pub(crate) fn insert(&mut self, script: &Arc<Script>, usage: ScriptUse, is_own: bool) -> bool {
        self.now += 1;
        let hash = script.hash();
        // A repeated SCRIPT LOAD counts as a change, so that the script is sent to the peers again.
        // A client reloads after a NOSCRIPT, which may have come from another node that lacks the
        // script.
        let is_reload = is_own && usage == ScriptUse::Loaded;
        let usage = self
            .scripts
            .get(&hash)
            .map_or(usage, |it| it.usage.max(usage));
        if let Some(known) = self
            .scripts
            .get_mut(&hash)
            .filter(|it| it.usage == usage && !is_reload)
        {
            let by_recency = &mut self.shares[known.usage as usize].by_recency;
            by_recency.remove(&std::mem::replace(&mut known.used_at, self.now));
            by_recency.insert(self.now, hash);
            return false;
        }
        self.remove(&hash);
        while self.bytes() + weight(script) > self.bytes_max
            && let Some(largest) = self.shares.iter().max_by_key(|it| it.bytes)
            && let Some(&oldest) = largest.by_recency.values().next()
        {
            self.remove(&oldest);
        }
        let share = &mut self.shares[usage as usize];
        share.bytes += weight(script);
        share.by_recency.insert(self.now, hash);
        self.changes.insert(self.now, hash);
        let entry = CachedScript {
            script: script.clone(),
            usage,
            used_at: self.now,
            changed_at: self.now,
            is_own,
        };
        self.scripts.insert(hash, entry);
        true
    }

    fn remove(&mut self, hash: &ScriptHash) {
        if let Some(entry) = self.scripts.remove(hash) {
            let share = &mut self.shares[entry.usage as usize];
            share.bytes -= weight(&entry.script);
            share.by_recency.remove(&entry.used_at);
            self.changes.remove(&entry.changed_at);
        }
    }

    pub(crate) fn flush(&mut self, is_own: bool) {
        let now = self.now + 1;
        *self = Self {
            flushed_at: if is_own { now } else { self.flushed_at },
            now,
            ..Self::new(self.bytes_max)
        };
    }

    /// Returns the first change after `sent` that a peer needs. The peer gets all scripts that were
    /// cached by `connected_at`, and after that only this node's own changes.
    pub(crate) fn next_change(
        &self,
        connected_at: Moment,
        sent: Moment,
    ) -> Option<(Moment, ScriptChange)> {
        if self.flushed_at > sent.max(connected_at) {
            return Some((self.flushed_at, ScriptChange::Flushed));
        }
        let mut later = self
            .changes
            .range(sent + 1..)
            .filter_map(|(_, hash)| self.scripts.get(hash));
        let entry = later.find(|it| it.is_own || it.changed_at <= connected_at)?;
        Some((
            entry.changed_at,
            ScriptChange::Added(entry.script.clone(), entry.usage),
        ))
    }
}

fn weight(script: &Script) -> usize {
    ENTRY_BYTES + script.source().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(number: usize) -> Arc<Script> {
        Script::new(format!("return {number}").as_bytes()).into()
    }

    #[test]
    fn generated_scripts_stay_within_the_limit_and_displace_none_that_is_called() {
        let mut cache = ScriptCache::new(10_000);
        cache.insert(&script(0), ScriptUse::Called, true);
        for number in 1..1_000 {
            cache.insert(
                &script(number),
                [ScriptUse::Evaluated, ScriptUse::Loaded][number % 2],
                true,
            );
        }
        assert!(cache.bytes() <= 10_000);
        let is_cached = |number| cache.get(&script(number).hash()).is_some();
        assert_eq!([0, 1, 999].map(is_cached), [true, false, true]);
    }

    #[test]
    fn a_connection_gets_the_earlier_scripts_and_then_only_own_changes() {
        let mut cache = ScriptCache::new(10_000);
        cache.flush(true);
        cache.insert(&script(1), ScriptUse::Loaded, false);
        let connected_at = cache.now();
        cache.insert(&script(2), ScriptUse::Loaded, false);
        cache.insert(&script(3), ScriptUse::Loaded, true);
        let mut sent = 0;
        for number in [1, 3] {
            let (at, change) = cache.next_change(connected_at, sent).unwrap();
            assert!(
                matches!(change, ScriptChange::Added(it, _) if it.hash() == script(number).hash())
            );
            sent = at;
        }
        assert!(cache.next_change(connected_at, sent).is_none());
        cache.flush(true);
        assert!(matches!(
            cache.next_change(connected_at, sent),
            Some((_, ScriptChange::Flushed))
        ));
    }
}
