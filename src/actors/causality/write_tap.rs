//! Tells the simulator about each write at the moment when it gets its ID.
//!
//! A response cannot do that: a node may push a write, and crash before it answers. This module
//! exists only with the `sim` feature.

use std::cell::RefCell;
use std::sync::Arc;

use crate::core::metadata::Metadata;
use crate::core::write::Write;
use crate::core::write::patch::Patch;

type Observer = Box<dyn Fn(&Write, &Metadata, Option<&Arc<Patch>>)>;

thread_local! {
    static OBSERVER: RefCell<Option<Observer>> = const { RefCell::new(None) };
}

/// Passes the writes of all nodes on this thread to an observer, until it is dropped.
#[derive(Debug)]
pub(crate) struct WriteTap(());

impl WriteTap {
    pub(crate) fn open(
        observer: impl Fn(&Write, &Metadata, Option<&Arc<Patch>>) + 'static,
    ) -> Self {
        OBSERVER.set(Some(Box::new(observer)));
        Self(())
    }
}

impl Drop for WriteTap {
    fn drop(&mut self) {
        OBSERVER.set(None);
    }
}

/// Reports a new write, and the metadata and the patch of its request.
pub(super) fn report(write: &Write, sent: &Metadata, patch: Option<&Arc<Patch>>) {
    OBSERVER.with_borrow(|observer| {
        if let Some(observer) = observer {
            observer(write, sent, patch);
        }
    });
}
