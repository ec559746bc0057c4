//! A node's scripts and the threads that run them.

mod cache;
pub(crate) mod habits;
pub(crate) mod kills;

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use self::cache::{Moment, ScriptCache, ScriptChange};
use self::habits::Habits;
use self::kills::ScriptKills;
use super::lua::{Script, ScriptPool};
use crate::config::SiteMemory;
use crate::core::wire::relay::{MessageKind, RelayFrame, ScriptUse, decode_head, encode_head};
use crate::service::site::RelayChannel;

/// A node's script cache, its Lua pool, and what the node knows about running and earlier scripts.
#[derive(Debug)]
pub(crate) struct Scripting {
    pub(crate) pool: ScriptPool,
    pub(crate) kills: ScriptKills,
    habits: Mutex<Habits>,
    cache: Mutex<ScriptCache>,
    changed: Notify,
}

impl Scripting {
    pub(crate) fn new(memory: SiteMemory) -> Self {
        Self {
            pool: ScriptPool::new(memory.lua),
            kills: ScriptKills::default(),
            habits: Mutex::default(),
            cache: Mutex::new(ScriptCache::new(memory.sources)),
            changed: Notify::new(),
        }
    }

    pub(crate) fn cache(&self) -> MutexGuard<'_, ScriptCache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn habits(&self) -> MutexGuard<'_, Habits> {
        self.habits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a client has used a valid script here.
    pub(crate) fn record(&self, script: &Arc<Script>, usage: ScriptUse) {
        if self.cache().insert(script, usage, true) {
            self.changed.notify_waiters();
        }
    }

    pub(crate) fn flush(&self) {
        self.cache().flush(true);
        self.changed.notify_waiters();
    }

    pub(crate) fn receive(&self, message: &[u8]) {
        if let Some((usage, source)) = decode_head(message) {
            let script = Arc::new(Script::new(source));
            self.cache().insert(&script, usage, false);
        }
    }

    /// Returns the script cache's logical time at which `channel` was connected, and records that
    /// time on the first call. The peer gets all scripts that were cached by then. Of the scripts
    /// cached later, the peer gets only those from this node's own clients.
    pub(crate) fn begin_sharing(&self, channel: &RelayChannel) -> Moment {
        *channel.scripts_at_start.get_or_init(|| self.cache().now())
    }

    /// Sends the script cache's changes that the peer has not received yet. The peer applies these
    /// changes before any later frame on `channel`.
    pub(crate) async fn share(&self, channel: &RelayChannel) {
        // Only the changes up to now are sent, so that a steady stream of new scripts cannot keep
        // the caller waiting forever.
        let goal = self.cache().now();
        let connected_at = self.begin_sharing(channel);
        let mut sent = channel.scripts_sent.lock().await;
        while *sent < goal {
            let (at, change) = {
                let cache = self.cache();
                let Some(next) = cache.next_change(connected_at, *sent) else {
                    *sent = cache.now();
                    return;
                };
                next
            };
            match change {
                ScriptChange::Flushed => channel.send([RelayFrame::FlushScripts]).await,
                ScriptChange::Added(script, usage) => {
                    let mut message = encode_head(&usage, script.source().len());
                    message.extend_from_slice(script.source());
                    (channel.send_message(MessageKind::Script, 0, message.into())).await
                }
            };
            *sent = at;
        }
    }

    pub(crate) async fn keep_sharing(&self, channel: &RelayChannel) {
        loop {
            let mut change = pin!(self.changed.notified());
            change.as_mut().enable();
            self.share(channel).await;
            change.await;
        }
    }
}
