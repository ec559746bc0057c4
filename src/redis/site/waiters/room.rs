//! The waiters of the keys that this node owns. One task for each key reads it after each change.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

use super::outbox::Outbox;
use crate::core::id::{Address, Key};
use crate::core::request::{Answer, KeyQuery};
use crate::core::waiters::{KeyWaiters, Supply, WaiterId, WakeUps};
use crate::core::wire::forward::KvsOperation;
use crate::core::wire::relay::{WaiterMessage, Wanted};
use crate::core::write::element::StreamId;
use crate::redis::exec::Executor;
use crate::service::{Caller, ServiceError, SharedMetadata};

#[derive(Default)]
struct AwaitedKey {
    waiters: RefCell<KeyWaiters>,
    have_changed: Notify,
}

pub(super) struct WaitingRoom {
    executor: Rc<Executor>,
    outbox: Rc<Outbox>,
    keys: RefCell<BTreeMap<Key, Rc<AwaitedKey>>>,
    /// The nodes that may have waiters here.
    nodes: RefCell<BTreeSet<Address>>,
    opened_at: Instant,
}

impl WaitingRoom {
    pub(super) fn new(executor: Rc<Executor>, outbox: Rc<Outbox>) -> Self {
        Self {
            executor,
            outbox,
            keys: RefCell::default(),
            nodes: RefCell::default(),
            opened_at: Instant::now(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.borrow().is_empty()
    }

    pub(super) fn add(self: &Rc<Self>, key: Key, id: WaiterId, wanted: Wanted, waited_us: u64) {
        self.nodes.borrow_mut().insert(id.0);
        let mut keys = self.keys.borrow_mut();
        let awaited = keys.entry(key).or_insert_with_key(|key| {
            let awaited = Rc::<AwaitedKey>::default();
            spawn_local(self.clone().follow(key.clone(), awaited.clone()));
            awaited
        });
        let since = self.now().saturating_sub_unsigned(waited_us);
        awaited.waiters.borrow_mut().add(id, wanted, since);
        awaited.have_changed.notify_one();
    }

    pub(super) fn remove(&self, key: &Key, id: WaiterId) {
        if let Some(awaited) = self.keys.borrow().get(key) {
            awaited.waiters.borrow_mut().remove(id);
            awaited.have_changed.notify_one();
        }
    }

    pub(super) fn remove_node(&self, node: Address) {
        if self.nodes.borrow_mut().remove(&node) {
            for awaited in self.keys.borrow().values() {
                awaited.waiters.borrow_mut().remove_node(node);
                awaited.have_changed.notify_one();
            }
        }
    }

    /// Removes the waiters of the peers whose connections have ended.
    pub(super) fn review_nodes(&self) {
        let nodes = self.nodes.borrow().clone();
        for node in nodes {
            if node != self.outbox.own_address && self.outbox.channel_to(node).is_none() {
                self.remove_node(node);
            }
        }
    }

    fn now(&self) -> i64 {
        i64::try_from(self.opened_at.elapsed().as_micros()).unwrap_or(i64::MAX)
    }

    /// Wakes the waiters of one key, until none is asleep.
    async fn follow(self: Rc<Self>, key: Key, awaited: Rc<AwaitedKey>) {
        let handle = self.executor.store.handle();
        // The request precedes the read, so no change falls between them.
        let mut change = handle.await_change(key.clone());
        while awaited.waiters.borrow().has_sleepers() {
            let WakeUps { woken, review_at } = match Box::pin(self.supply(&key)).await {
                Ok(supply) => awaited.waiters.borrow_mut().review(supply, self.now()),
                Err(_) => WakeUps {
                    woken: awaited.waiters.borrow_mut().wake_all(),
                    review_at: None,
                },
            };
            for (node, ticket) in woken {
                self.outbox.send(node, WaiterMessage::Wake(ticket));
            }
            if !awaited.waiters.borrow().has_sleepers() {
                break;
            }
            let review = async {
                match review_at {
                    Some(time) => {
                        let left_us = (time - self.now()).try_into().unwrap_or(0);
                        sleep(Duration::from_micros(left_us)).await;
                    }
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                result = &mut change => match result {
                    Ok(()) => change = handle.await_change(key.clone()),
                    Err(_) => break,
                },
                () = awaited.have_changed.notified() => {}
                () = review => {}
            }
        }
        self.keys.borrow_mut().remove(&key);
    }

    /// Reads without a history, so it neither waits for a write nor makes any client depend on one.
    async fn supply(&self, key: &Key) -> Result<Option<Supply>, ServiceError> {
        let store = self.executor.store.with_history(SharedMetadata::default());
        let query = KvsOperation::Query(key.clone(), KeyQuery::GreatestId.into());
        let response = store.kvs(&query, &mut Caller::default()).await?;
        let answer = response
            .value
            .and_then(|it| Answer::split(&it.value).next());
        Ok(answer.map(|it| Supply {
            kind: it.head.kind,
            len: it.head.len,
            greatest: it
                .parts()
                .flatten()
                .next()
                .map(|it| StreamId::of_label(it.label))
                .unwrap_or_default(),
        }))
    }
}
