//! The key owner's side of blocking commands: reads the keys for which commands are waiting, and
//! sends wake-ups to those commands.

use futures::FutureExt;
use futures::future::{Fuse, FusedFuture, LocalBoxFuture, join_all};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::Instant;

use super::Outbox;
use crate::budget::Reservation;
use crate::core::id::{Address, Key};
use crate::core::redis::waiters::{BlockedClients, DueKeys, Supply};
use crate::core::request::{Answer, KeyQuery, MemberRange, RedisType};
use crate::core::wire::forward::KvsOperation;
use crate::core::wire::relay::{AwaitedParts, TicketId, WaiterMessage};
use crate::core::write::element::StreamId;
use crate::metrics::as_gauge;
use crate::redis::exec::Executor;
use crate::service::{Caller, ServiceError, SharedMetadata};

/// The most keys that are read at once.
const READS_MAX: usize = 64;

const LAST_ENTRY: KeyQuery = KeyQuery::Range {
    range: MemberRange::Ranks(0, -1),
    is_reversed: true,
    offset: 0,
    limit: 1,
};

/// Does the I/O for a [`BlockedClients`], which decides what to read and whom to wake.
pub(super) struct KeyOwner<'a> {
    outbox: Outbox<'a>,
    pub(super) clients: BlockedClients,
    reads: Fuse<LocalBoxFuture<'a, Vec<(Key, Supply)>>>,
    /// The store reports a changed key once for each request to follow it, which bounds the
    /// channel.
    changes: (UnboundedSender<Key>, UnboundedReceiver<Key>),
    memory: Reservation<'a>,
    opened_at: Instant,
}

impl<'a> KeyOwner<'a> {
    pub(super) fn new(outbox: Outbox<'a>) -> Self {
        let port = &outbox.executor.port;
        Self {
            outbox,
            clients: BlockedClients::new(port.site.tickets.memory.limit()),
            reads: Fuse::terminated(),
            changes: unbounded_channel(),
            memory: port.bodies.reservation(),
            opened_at: Instant::now(),
        }
    }

    pub(super) fn list(
        &mut self,
        node: Address,
        ticket: TicketId,
        keys: Vec<(Key, AwaitedParts)>,
        waited_us: u64,
    ) {
        let since = self.now().saturating_sub_unsigned(waited_us);
        if !self.clients.list((node, ticket), keys, since) {
            self.outbox.send(node, WaiterMessage::NoRoom(ticket));
        }
    }

    /// Removes the waiters of the peers whose connections have ended, and reports the memory.
    pub(super) fn tick(&mut self) {
        let executor = self.outbox.executor;
        let view = executor.port.site.handle.view.get();
        let stays = |node| node == view.homes.own().address || view.channels.contains_key(&node);
        self.clients.retain_nodes(stays);
        let bytes = self.clients.bytes();
        // A failed reservation is ignored. The waiters have their own memory limit, and must not be
        // dropped when large requests fill the shared budget.
        let _ = self.memory.resize(bytes);
        let gauges = &executor.store.handle().metrics().redis_waiter_bytes;
        gauges.with_label_values(&["owner"]).set(as_gauge(bytes));
    }

    /// Begins the reads that are due, and handles the next event. It is safe to cancel.
    pub(super) async fn step(&mut self) {
        let executor = self.outbox.executor;
        if self.reads.is_terminated()
            && let DueKeys { awaited, dropped } = self.clients.take_due(READS_MAX)
            && !(awaited.is_empty() && dropped.is_empty())
        {
            // The store follows the keys before they are read, so that no change is missed.
            let node = executor.store.handle();
            node.await_changes(awaited.clone(), dropped, self.changes.0.clone());
            self.reads = read_all(executor, awaited).boxed_local().fuse();
        }
        tokio::select! {
            biased;
            results = &mut self.reads => {
                for (key, supply) in results {
                    for (node, ticket) in self.clients.review(key, supply, self.now()) {
                        self.outbox.send(node, WaiterMessage::Wake(ticket));
                    }
                }
            }
            Some(key) = self.changes.1.recv() => self.clients.note_change(key),
        }
    }

    fn now(&self) -> i64 {
        i64::try_from(self.opened_at.elapsed().as_micros()).unwrap_or(i64::MAX)
    }
}

/// Reads those of `keys` that exist. Workers mostly wait for absent keys, which thus cost no read.
async fn read_all(executor: &Executor, keys: Vec<Key>) -> Vec<(Key, Supply)> {
    let found = executor.store.handle().find_keys(keys.clone()).await;
    let keys = keys.into_iter().zip(found.unwrap_or_default());
    join_all(keys.map(async |(key, exists)| {
        if !exists {
            return (key, Supply::Nothing);
        }
        let supply = Box::pin(read(executor, &key)).await;
        (key, supply.unwrap_or(Supply::Unknown))
    }))
    .await
}

/// Reads what `key` offers to blocked commands. The read has an empty causal history, so it neither
/// waits for a write nor makes any client depend on one.
async fn read(executor: &Executor, key: &Key) -> Result<Supply, ServiceError> {
    let store = executor.store.with_history(SharedMetadata::default());
    let ask = async |query: KeyQuery| {
        let query = KvsOperation::Query(key.clone(), query.into());
        let value = store.kvs(&query, &mut Caller::default()).await?.value;
        Ok::<_, ServiceError>(value.and_then(|it| Answer::split(&it.value).next()))
    };
    Ok(match ask(KeyQuery::Outline).await?.map(|it| it.head) {
        Some(head) if head.kind == RedisType::List => Supply::Elements(head.len),
        Some(head) if head.kind == RedisType::SortedSet => Supply::Members(head.len),
        Some(head)
            if head.kind == RedisType::Stream
                && let Some(last) = ask(LAST_ENTRY).await?
                && last.head.len > 0 =>
        {
            // An entry that is too large to be returned has an unknown ID, which may be any.
            let entry = last.parts().flatten().next();
            Supply::EntriesUpTo(entry.map_or(StreamId::MAX, |it| StreamId::of_label(it.label)))
        }
        _ => Supply::Nothing,
    })
}
