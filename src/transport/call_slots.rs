//! Limits the connections that a node opens for calls (HTTP requests to peers).
//!
//! A connection pool grows to its peak number of concurrent calls, and every thread has a pool for
//! every peer. Idle connections could therefore use up the process's file descriptors. To prevent
//! that, each connection needs a *slot* (a semaphore permit). A pool grows only if it gets a
//! *pooled* slot, which it then keeps. If no pooled slot is free, a call takes a *transient* slot,
//! opens a connection of its own, and closes it afterwards. An idle connection thus never holds a
//! transient slot.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Limits the number of connections that this node opens for calls (HTTP requests to peers). Each
/// connection needs a slot, which is a semaphore permit. Clones share the slots across threads.
#[derive(Debug, Clone)]
pub struct CallSlots {
    pooled: Arc<Semaphore>,
    transient: Arc<Semaphore>,
}

impl CallSlots {
    /// Returns a limit of `connections` in all. Connection pools may keep half of them.
    pub fn new(connections: usize) -> Self {
        let connections = connections.min(Semaphore::MAX_PERMITS);
        Self {
            pooled: Arc::new(Semaphore::new(connections / 2)),
            transient: Arc::new(Semaphore::new(connections.div_ceil(2))),
        }
    }

    /// Waits for a permit to open an unpooled connection, which is closed after one call.
    pub(super) async fn transient(self) -> Option<OwnedSemaphorePermit> {
        self.transient.acquire_owned().await.ok()
    }
}

/// The permits that one connection pool has taken: one for each connection that it may hold.
#[derive(Debug, Default)]
pub(super) struct PoolSlots {
    held: RefCell<Vec<OwnedSemaphorePermit>>,
    in_use: Cell<usize>,
}

/// A guard that marks one of a pool's connection permits as in use by a call.
#[derive(Debug)]
pub(super) struct PooledCall(Rc<PoolSlots>);

impl PoolSlots {
    /// Reserves one of this pool's idle permits for a call. If none is idle, first takes another
    /// permit from the node-wide `slots`. Returns `None` if `slots` has no free permit either.
    pub(super) fn take(self: &Rc<Self>, slots: &CallSlots) -> Option<PooledCall> {
        let mut held = self.held.borrow_mut();
        if self.in_use.get() == held.len() {
            held.push(slots.pooled.clone().try_acquire_owned().ok()?);
        }
        self.in_use.update(|calls| calls + 1);
        Some(PooledCall(self.clone()))
    }
}

impl Drop for PooledCall {
    fn drop(&mut self) {
        self.0.in_use.update(|calls| calls - 1);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_pool_reuses_its_slots_and_returns_them_when_it_is_dropped() {
        let slots = CallSlots::new(4);
        let first = Rc::<PoolSlots>::default();
        let second = Rc::<PoolSlots>::default();
        let calls = [first.take(&slots), first.take(&slots), first.take(&slots)];
        assert_eq!(calls.map(|call| call.is_some()), [true, true, false]);
        assert!(first.take(&slots).is_some() && second.take(&slots).is_none());
        drop(first);
        assert!(second.take(&slots).is_some());
    }

    #[test]
    fn idle_pools_leave_the_transient_slots_free() {
        let slots = CallSlots::new(2);
        let pool = Rc::<PoolSlots>::default();
        drop(pool.take(&slots));
        let transient = || slots.clone().transient().now_or_never();
        let first = transient().unwrap();
        assert!(transient().is_none());
        drop(first);
        assert!(transient().is_some());
    }
}
