//! A node's scripts and the threads that run them.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use super::channel::RelayChannel;
use super::scripts::{ScriptCache, ScriptChange};
use super::undeclared::UndeclaredKeys;
use crate::config::SiteMemory;
use crate::core::wire::relay::{Chunk, RelayFrame, ScriptUse, decode_head, encode_head};
use crate::lua::{Script, ScriptPool};

#[derive(Debug)]
pub(in crate::redis) struct Scripting {
    pub(in crate::redis) pool: ScriptPool,
    pub(in crate::redis) undeclared: UndeclaredKeys,
    cache: Mutex<ScriptCache>,
    changed: Notify,
}

impl Scripting {
    pub(super) fn new(memory: SiteMemory) -> Self {
        Self {
            pool: ScriptPool::new(memory.lua),
            undeclared: UndeclaredKeys::default(),
            cache: Mutex::new(ScriptCache::new(memory.sources)),
            changed: Notify::new(),
        }
    }

    pub(in crate::redis) fn cache(&self) -> MutexGuard<'_, ScriptCache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a client has used a valid script here.
    pub(in crate::redis) fn record(&self, script: &Arc<Script>, usage: ScriptUse) {
        if self.cache().insert(script, usage, true) {
            self.changed.notify_waiters();
        }
    }

    pub(in crate::redis) fn flush(&self) {
        self.cache().flush(true);
        self.changed.notify_waiters();
    }

    pub(in crate::redis) fn receive(&self, message: &[u8]) {
        if let Some((usage, source)) = decode_head(message) {
            let script = Arc::new(Script::new(source));
            self.cache().insert(&script, usage, false);
        }
    }

    /// Sends the changes that the peer lacks. A later frame on `channel` finds them applied.
    pub(in crate::redis) async fn share(&self, channel: &RelayChannel) {
        // A stream of new scripts must not hold the caller for ever.
        let goal = self.cache().now();
        let mut sent = channel.scripts_sent.lock().await;
        while *sent < goal {
            let (at, change) = {
                let cache = self.cache();
                let Some(next) = cache.next_change(channel.scripts_at_start, *sent) else {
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
                    channel
                        .send(Chunk::split(0, message.into()).map(RelayFrame::Script))
                        .await
                }
            };
            *sent = at;
        }
    }

    pub(in crate::redis) async fn keep_sharing(&self, channel: &RelayChannel) {
        loop {
            let mut change = pin!(self.changed.notified());
            change.as_mut().enable();
            self.share(channel).await;
            change.await;
        }
    }
}
