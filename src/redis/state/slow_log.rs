//! The latest commands for which this node's clients have waited long.
//!
//! An entry has a command's name, its first keys and a script's hash. It has no other argument, so
//! no value or password is kept.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::core::id::Key;
use crate::redis::lua::ScriptHash;

#[derive(Debug, Default)]
pub(crate) struct SlowLog(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    /// The entries with their IDs, the latest first.
    kept: VecDeque<(u64, Arc<SlowCommand>)>,
    next_id: u64,
}

#[derive(Debug)]
pub(crate) struct SlowCommand {
    pub(crate) unix_ms: u64,
    pub(crate) duration_us: u64,
    /// The commands that the entry shows: the scripts of a slow batch, or the batch's first command
    /// if the batch has no script.
    pub(crate) commands: Vec<CommandOutline>,
    /// The number of further commands that were answered together with `commands`.
    pub(crate) companions: usize,
    pub(crate) address: SocketAddr,
    pub(crate) client_name: Vec<u8>,
}

/// The parts of a command that the log may show.
#[derive(Debug)]
pub(crate) struct CommandOutline {
    pub(crate) name: &'static str,
    pub(crate) script: Option<ScriptHash>,
    /// The command's first few keys, in their stored form. A long key is cut, and ends with `...`.
    pub(crate) keys: Vec<Key>,
    /// The number of all arguments after the name.
    pub(crate) arguments: usize,
}

impl CommandOutline {
    const KEYS_MAX: usize = 4;
    const KEY_CHARS_MAX: usize = 128;

    pub(crate) fn new(
        name: &'static str,
        script: Option<ScriptHash>,
        keys: &[Key],
        arguments: usize,
    ) -> Self {
        let shorten = |key: &Key| match key.as_str().char_indices().nth(Self::KEY_CHARS_MAX) {
            Some((end, _)) => Key::new(&format!("{}...", &key.as_str()[..end])),
            None => Some(key.clone()),
        };
        let first = keys.iter().take(Self::KEYS_MAX);
        Self {
            name,
            script,
            keys: first.filter_map(shorten).collect(),
            arguments,
        }
    }
}

impl SlowLog {
    /// Beyond this many entries, the oldest is dropped.
    pub(crate) const LENGTH_MAX: usize = 128;

    pub(crate) fn add(&self, command: SlowCommand) {
        let mut entries = self.lock();
        let id = entries.next_id;
        entries.next_id += 1;
        entries.kept.truncate(Self::LENGTH_MAX - 1);
        entries.kept.push_front((id, Arc::new(command)));
    }

    /// Returns up to `count` entries with their IDs, the latest first.
    pub(crate) fn latest(&self, count: usize) -> Vec<(u64, Arc<SlowCommand>)> {
        self.lock().kept.iter().take(count).cloned().collect()
    }

    pub(crate) fn length(&self) -> usize {
        self.lock().kept.len()
    }

    /// Drops all entries. Their IDs are not used again.
    pub(crate) fn clear(&self) {
        self.lock().kept.clear();
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
