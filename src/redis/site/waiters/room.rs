//! The key owner's side of blocking commands: reads the keys for which commands are waiting, and
//! sends wake-ups to those commands.

use std::future::pending;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep};

use super::Outbox;
use crate::budget::Reservation;
use crate::core::id::{Address, Key};
use crate::core::redis::waiters::{BlockedClients, ListingId, Supply, WaiterId};
use crate::core::request::{Answer, KeyQuery, MemberRange, RedisType};
use crate::core::wire::forward::KvsOperation;
use crate::core::wire::relay::{AwaitedParts, WaiterMessage};
use crate::core::write::element::StreamId;
use crate::metrics::as_gauge;
use crate::redis::exec::Executor;
use crate::service::{Caller, ServiceError, SharedMetadata};

/// The most keys that are read at once.
const READS_MAX: usize = 32;

const LAST_ENTRY: KeyQuery = KeyQuery::Range {
    range: MemberRange::Ranks(0, -1),
    is_reversed: true,
    offset: 0,
    limit: 1,
};

type Read = (Key, Result<Option<Supply>, ServiceError>);

/// The commands that wait for this owner's keys. It does the I/O for a [`BlockedClients`], which
/// decides what to read and whom to wake.
pub(super) struct WaiterTable<'a> {
    executor: &'a Executor,
    outbox: &'a Outbox,
    waiting: BlockedClients,
    reads: FuturesUnordered<LocalBoxFuture<'a, Read>>,
    /// The channel on which the store reports changed keys. The channel cannot grow without bound,
    /// because the store reports a key only once for each request to watch that key.
    changes: (UnboundedSender<Key>, UnboundedReceiver<Key>),
    memory: Reservation<'a>,
    opened_at: Instant,
}

impl<'a> WaiterTable<'a> {
    pub(super) fn new(executor: &'a Executor, outbox: &'a Outbox) -> Self {
        Self {
            executor,
            outbox,
            waiting: BlockedClients::new(executor.port.site.tickets.memory.limit()),
            reads: FuturesUnordered::new(),
            changes: unbounded_channel(),
            memory: executor.port.bodies.reservation(),
            opened_at: Instant::now(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.bytes() == 0
    }

    pub(super) fn list(&mut self, id: ListingId, keys: Vec<(Key, AwaitedParts)>, waited_us: u64) {
        let now = self.now();
        self.waiting
            .list(id, keys, now.saturating_sub_unsigned(waited_us), now);
    }

    pub(super) fn unlist(&mut self, id: ListingId) {
        self.waiting.unlist(id);
    }

    pub(super) fn remove_node(&mut self, node: Address) {
        self.waiting.retain_nodes(|it| it != node);
    }

    /// Removes the waiters of the peers whose connections have ended, and does the periodic work.
    pub(super) fn tick(&mut self) {
        let outbox = self.outbox;
        let is_linked = |it| it == outbox.own_address || outbox.site.channel_to(it).is_some();
        self.waiting.retain_nodes(is_linked);
        let effects = self.waiting.tick(self.now());
        self.wake(effects.woken);
        self.follow(Vec::new(), effects.dropped);
        let bytes = self.waiting.bytes();
        // A failed reservation is ignored. The waiters have their own memory limit, and must not be
        // dropped when large requests fill the shared budget.
        let _ = self.memory.resize(bytes);
        let gauges = &self.executor.store.handle().metrics().redis_waiter_bytes;
        gauges.with_label_values(&["owner"]).set(as_gauge(bytes));
    }

    /// Begins the reads that are due, and handles the next event. It is safe to cancel.
    pub(super) async fn step(&mut self) {
        let count = READS_MAX - self.reads.len();
        let due = std::iter::from_fn(|| self.waiting.begin_read()).take(count);
        let due: Vec<_> = due.collect();
        // The store is asked to report changes to the keys before the keys are read, so that no
        // change is missed.
        self.follow(due.clone(), Vec::new());
        let executor = self.executor;
        self.reads.extend(due.into_iter().map(|key| {
            let read = async move { (key.clone(), supply(executor, &key).await) };
            read.boxed_local()
        }));
        let left_us = self.waiting.next_review().map(|it| it - self.now());
        let review = async {
            match left_us {
                Some(us) => sleep(Duration::from_micros(us.try_into().unwrap_or(0))).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            Some(key) = self.changes.1.recv() => self.waiting.note_change(&key),
            Some((key, result)) = self.reads.next() => {
                let woken = self.waiting.finish_read(&key, &result, self.now());
                self.wake(woken);
            }
            () = review => self.waiting.advance(self.now()),
        }
    }

    fn follow(&self, keys: Vec<Key>, dropped: Vec<Key>) {
        if !(keys.is_empty() && dropped.is_empty()) {
            let node = self.executor.store.handle();
            node.await_changes(keys, dropped, self.changes.0.clone());
        }
    }

    fn wake(&self, waiters: Vec<WaiterId>) {
        for (node, ticket) in waiters {
            self.outbox.send(node, WaiterMessage::Wake(ticket));
        }
    }

    fn now(&self) -> i64 {
        i64::try_from(self.opened_at.elapsed().as_micros()).unwrap_or(i64::MAX)
    }
}

/// Reads what `key` offers to blocked commands: the key's type, its length and a stream's last ID.
/// The read has an empty causal history, so the read neither waits for a write nor makes any client
/// depend on a write.
async fn supply(executor: &Executor, key: &Key) -> Result<Option<Supply>, ServiceError> {
    let store = executor.store.with_history(SharedMetadata::default());
    let ask = async |query: KeyQuery| {
        let query = KvsOperation::Query(key.clone(), query.into());
        let response = store.kvs(&query, &mut Caller::default()).await?;
        let value = response.value;
        Ok::<_, ServiceError>(value.and_then(|it| Answer::split(&it.value).next()))
    };
    let Some(outline) = ask(KeyQuery::Outline).await? else {
        return Ok(None);
    };
    let mut last_id = StreamId::ZERO;
    if outline.head.kind == RedisType::Stream
        && let Some(last) = ask(LAST_ENTRY).await?
        && last.head.len > 0
    {
        // If the last entry was too large to be returned, its ID is unknown, and the greatest
        // possible ID is assumed.
        let entry = last.parts().flatten().next();
        last_id = entry.map_or(StreamId::MAX, |it| StreamId::of_label(it.label));
    }
    Ok(Some(Supply {
        kind: outline.head.kind,
        len: outline.head.len,
        last_id,
    }))
}
