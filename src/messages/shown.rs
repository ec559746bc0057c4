//! A value that one shows to all threads, always the latest.

use std::pin::pin;
use std::sync::{Arc, PoisonError, RwLock};

use tokio::sync::Notify;

/// See the module. All clones show the same.
///
/// Whoever waits goes on in the order in which they began to. Tokio's `watch` wakes them in random order, and by that
/// simulated runs of one seed would differ.
#[derive(Debug)]
pub struct SharedValue<T>(Arc<(RwLock<Arc<T>>, Notify)>);

impl<T> Clone for SharedValue<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> SharedValue<T> {
    /// Shows this at first.
    pub fn new(first: T) -> Self {
        Self(Arc::new((RwLock::new(Arc::new(first)), Notify::new())))
    }

    /// What is shown now.
    pub fn get(&self) -> Arc<T> {
        let (shown, _) = &*self.0;
        shown.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Shows this from now on, and wakes those who wait.
    pub fn set(&self, next: T) {
        let (shown, changed) = &*self.0;
        *shown.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(next);
        changed.notify_waiters();
    }

    /// Waits until what is shown is as wanted; for ever, if it never is.
    pub async fn wait_for(&self, is_wanted: impl Fn(&T) -> bool) {
        let (_, changed) = &*self.0;
        let mut change = pin!(changed.notified());
        loop {
            // Told from here on, so that no change is missed between the look and the wait.
            change.as_mut().enable();
            if is_wanted(&self.get()) {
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
    fn all_who_wait_go_on_in_their_order_once_what_they_want_is_shown() {
        actix_rt::System::new().block_on(async {
            let (latest, went_on) = (SharedValue::new(0), Rc::new(RefCell::new(Vec::new())));
            let waits = (0..50).map(|n| {
                let (latest, went_on) = (latest.clone(), went_on.clone());
                actix_rt::spawn(async move {
                    latest.wait_for(|shown| *shown >= 2).await;
                    went_on.borrow_mut().push(n);
                })
            });
            let waits: Vec<_> = waits.collect();
            for shown in 1..=2 {
                tokio::task::yield_now().await;
                assert!(went_on.borrow().is_empty());
                latest.set(shown);
            }
            for wait in waits {
                wait.await.unwrap();
            }
            assert_eq!(*went_on.borrow(), (0..50).collect::<Vec<_>>());
            latest.wait_for(|shown| *shown == 2).await;
        });
    }
}
