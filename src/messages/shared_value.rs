//! A shared value. One task updates it, and any thread can read it or wait for it to change.

use std::pin::pin;
use std::sync::{Arc, PoisonError, RwLock};

use tokio::sync::Notify;

/// A shared cell that holds the latest value of type `T`. All clones refer to the same cell.
///
/// The cell wakes tasks in the order in which they began to wait. Tokio's `watch` channel uses a
/// random order, so two simulations with the same seed would give different results.
#[derive(Debug, Default)]
pub struct SharedValue<T>(Arc<(RwLock<Arc<T>>, Notify)>);

impl<T> Clone for SharedValue<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> SharedValue<T> {
    /// Returns a cell that holds `initial`.
    pub fn new(initial: T) -> Self {
        Self(Arc::new((RwLock::new(Arc::new(initial)), Notify::new())))
    }

    /// Returns the current value.
    pub fn get(&self) -> Arc<T> {
        let (value, _) = &*self.0;
        value.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces the value, and wakes the waiting tasks.
    pub fn set(&self, next: T) {
        let (value, changed) = &*self.0;
        *value.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(next);
        changed.notify_waiters();
    }

    /// Waits until the value satisfies `condition`. There is no timeout.
    pub async fn wait_for(&self, condition: impl Fn(&T) -> bool) {
        let (_, changed) = &*self.0;
        let mut change = pin!(changed.notified());
        loop {
            // Subscribing before the check ensures that no change between check and wait is missed.
            change.as_mut().enable();
            if condition(&self.get()) {
                return;
            }
            change.as_mut().await;
            change.set(changed.notified());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use super::*;

    #[test]
    fn waiting_tasks_resume_in_order_once_their_condition_holds() {
        actix_rt::System::new().block_on(async {
            let shared = SharedValue::new(0);
            let resumed = Rc::new(RefCell::new(Vec::new()));
            let waits = (0..50).map(|n| {
                let shared = shared.clone();
                let resumed = resumed.clone();
                actix_rt::spawn(async move {
                    shared.wait_for(|value| *value >= 2).await;
                    resumed.borrow_mut().push(n);
                })
            });
            let waits: Vec<_> = waits.collect();
            for value in 1..=2 {
                tokio::task::yield_now().await;
                assert!(resumed.borrow().is_empty());
                shared.set(value);
            }
            for wait in waits {
                wait.await.unwrap();
            }
            assert_eq!(*resumed.borrow(), (0..50).collect::<Vec<_>>());
            shared.wait_for(|value| *value == 2).await;
        });
    }
}
