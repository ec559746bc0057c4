//! Tells the simulator about each write at the moment when it gets its ID, and about the wall time
//! at which each request reads the store.
//!
//! A response cannot do that: a node may push a write, and crash before it answers.

use std::cell::RefCell;
use std::sync::Arc;

use crate::core::clock::wall_time::WallTime;
use crate::core::gate::GateEffect;
use crate::core::id::Key;
use crate::core::metadata::Metadata;
use crate::core::write::Write;
use crate::core::write::patch::Patch;

/// An event at some node.
#[derive(Debug, Clone, Copy)]
pub enum TapEvent<'a> {
    /// A new write, with the metadata and the patch of its request.
    Write(&'a Write, &'a Metadata, Option<&'a Arc<Patch>>),
    /// A request reads this key, or a part of a snapshot, at this wall time.
    Read(Option<&'a Key>, WallTime),
}

type Observer = Box<dyn Fn(TapEvent<'_>)>;

thread_local! {
    static OBSERVER: RefCell<Option<Observer>> = const { RefCell::new(None) };
}

/// Passes the events of all nodes on this thread to an observer, until it is dropped.
#[derive(Debug)]
pub struct WriteTap(());

impl WriteTap {
    /// Replaces the observer of this thread.
    pub fn open(observer: impl Fn(TapEvent<'_>) + 'static) -> Self {
        OBSERVER.set(Some(Box::new(observer)));
        Self(())
    }
}

impl Drop for WriteTap {
    fn drop(&mut self) {
        OBSERVER.set(None);
    }
}

/// Reports the event that an effect of the gate stands for, if any.
pub(super) fn report<C>(effect: &GateEffect<C>, wall_time: impl FnOnce() -> WallTime) {
    OBSERVER.with_borrow(|observer| {
        let Some(observer) = observer else {
            return;
        };
        observer(match effect {
            GateEffect::Evicted(evictions) => {
                for it in evictions {
                    observer(TapEvent::Write(&it.write, &Metadata::default(), None));
                }
                return;
            }
            GateEffect::Commit(it) => {
                TapEvent::Write(&it.pushed.write, &it.sent, it.patch.as_ref())
            }
            GateEffect::ReadKey(key, _) => TapEvent::Read(Some(key), wall_time()),
            GateEffect::Check(it) => TapEvent::Read(Some(&it.pending.write.key), wall_time()),
            GateEffect::ReadPart(..) => TapEvent::Read(None, wall_time()),
            _ => return,
        });
    });
}
