//! A hook for the simulator. It reports each write at the moment when the write gets its ID, and
//! the wall time at which each request reads the store.
//!
//! Responses to clients would not reveal every write: a node may send a write to its peers, and
//! crash before it responds.

use std::fmt::Debug;
use std::sync::Arc;

use crate::core::clock::wall_time::WallTime;
use crate::core::gate::{GateEffect, Sequel, WriteCheck};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::Metadata;
use crate::core::store::LateEviction;
use crate::core::write::Write;
use crate::core::write::patch::Patch;

/// An event that a node reports to the simulator.
#[derive(Debug, Clone, Copy)]
pub enum TapEvent<'a> {
    /// A new write, with the metadata and the patch of the request that caused the write.
    Write(&'a Write, &'a Metadata, Option<&'a Arc<Patch>>),
    /// A request reads the store at this wall time. The key is `None` for a multi-key snapshot
    /// read.
    Read(Option<&'a Key>, WallTime),
    /// The store has evicted a key while applying a repair. No write records this eviction.
    LateEviction(&'a LateEviction),
    /// Garbage collection has removed a tombstone of this key. The timestamp says when the key was
    /// deleted or expired. The event may be repeated.
    Collected(&'a Key, Timestamp),
}

/// An observer of a node's writes and reads.
pub trait WriteTap: Debug {
    /// Records an event. The node calls this before any client or peer can learn of the event.
    fn record(&self, event: TapEvent<'_>);
}

/// Tells `tap` about the reads and writes that `effect` performs, if any.
pub(crate) fn report<C>(tap: &dyn WriteTap, effect: &GateEffect<C>, wall: WallTime) {
    let report_check = |check: &WriteCheck<C>| {
        for write in check.writes() {
            tap.record(TapEvent::Read(Some(&write.key), wall));
        }
    };
    match effect {
        GateEffect::Evicted(evictions) => {
            for it in evictions {
                tap.record(TapEvent::Write(&it.write, &Metadata::default(), None));
            }
        }
        GateEffect::Commit(commit) => {
            for it in &commit.writes {
                let write = &it.pushed.write;
                tap.record(TapEvent::Write(write, &commit.sent, it.patch.as_ref()));
            }
            if let Sequel::Check(check) = &commit.sequel {
                report_check(check);
            }
        }
        GateEffect::ReadKey(key, _) | GateEffect::QueryKey(key, ..) => {
            tap.record(TapEvent::Read(Some(key), wall));
        }
        GateEffect::Check(check) => report_check(check),
        GateEffect::ReadPart(..) => tap.record(TapEvent::Read(None, wall)),
        _ => {}
    }
}
