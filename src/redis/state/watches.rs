//! The keys that a connection watches until its next EXEC.

use std::collections::BTreeMap;

use crate::budget::{BodyBudget, Reservation};
use crate::core::id::Key;
use crate::core::wire::relay::WatchedKey;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::input::FREE_WEIGHT;
use crate::redis::resp::request::ARGUMENT_WEIGHT;

const KEYS_MAX: usize = 10_000;

/// A connection's watched keys, each with a token for the key's state at the time of the WATCH.
#[derive(Debug)]
pub(crate) struct Watches<'a> {
    /// True if a WATCH was refused. The next EXEC must then fail, because some clients ignore the
    /// reply to WATCH.
    pub(crate) is_refused: bool,
    tokens: BTreeMap<Key, u64>,
    weight: usize,
    room: Reservation<'a>,
}

impl<'a> Watches<'a> {
    pub(crate) fn new(budget: &'a BodyBudget) -> Self {
        Self {
            is_refused: false,
            tokens: BTreeMap::new(),
            weight: 0,
            room: budget.reservation(),
        }
    }

    /// Watches a key. A key that is watched already keeps its earlier token.
    pub(crate) fn add(&mut self, WatchedKey { key, token }: WatchedKey) -> CommandResult {
        if self.tokens.contains_key(&key) {
            return Ok(());
        }
        if self.tokens.len() == KEYS_MAX {
            return Err(CommandError::unsupported(format!(
                "a connection can watch at most {KEYS_MAX} keys"
            )));
        }
        let weight = self.weight + key.as_bytes().len() + ARGUMENT_WEIGHT;
        let reserved = self.room.resize(weight.saturating_sub(FREE_WEIGHT));
        reserved.map_err(|_| CommandError::NoRoom)?;
        self.weight = weight;
        self.tokens.insert(key, token);
        Ok(())
    }

    /// Adds keys whose WATCH another node has answered.
    pub(crate) fn adopt(&mut self, keys: Vec<WatchedKey>) {
        self.is_refused |= keys.into_iter().any(|it| self.add(it).is_err());
    }

    pub(crate) fn clear(&mut self) {
        self.is_refused = false;
        self.tokens.clear();
        self.weight = 0;
        self.room.shrink(0);
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.tokens.keys()
    }

    pub(crate) fn to_vec(&self) -> Vec<WatchedKey> {
        let tokens = self.tokens.clone().into_iter();
        tokens
            .map(|(key, token)| WatchedKey { key, token })
            .collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tokens.is_empty()
    }

    /// True if the watched keys are large enough to count against the shared memory budget.
    pub(crate) fn holds_budget(&self) -> bool {
        self.weight > FREE_WEIGHT
    }
}
