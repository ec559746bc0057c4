//! Tells the simulator about each write at the moment when it gets its ID, and about the wall time
//! at which each request reads the store.
//!
//! A response cannot do that: a node may push a write, and crash before it answers.

use std::fmt::Debug;
use std::sync::Arc;

use crate::core::clock::wall_time::WallTime;
use crate::core::gate::GateEffect;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::Metadata;
use crate::core::store::LateEviction;
use crate::core::write::Write;
use crate::core::write::patch::Patch;

/// An event at a node.
#[derive(Debug, Clone, Copy)]
pub enum TapEvent<'a> {
    /// A new write, with the metadata and the patch of its request.
    Write(&'a Write, &'a Metadata, Option<&'a Arc<Patch>>),
    /// A request reads this key, or a part of a snapshot, at this wall time.
    Read(Option<&'a Key>, WallTime),
    /// A repair has evicted a key, without a write.
    LateEviction(&'a LateEviction),
    /// Garbage collection has removed a tombstone of this key, which dates from this time. The
    /// event may be repeated.
    Collected(&'a Key, Timestamp),
}

/// An observer of a node's writes and reads.
pub trait WriteTap: Debug {
    /// Takes an event before any client or peer learns of it.
    fn record(&self, event: TapEvent<'_>);
}

/// Reports the events that an effect of the gate stands for, if any.
pub(crate) fn report<C>(tap: &dyn WriteTap, effect: &GateEffect<C>, wall: WallTime) {
    match effect {
        GateEffect::Evicted(evictions) => {
            for it in evictions {
                tap.record(TapEvent::Write(&it.write, &Metadata::default(), None));
            }
        }
        GateEffect::Commit(it) => {
            tap.record(TapEvent::Write(
                &it.pushed.write,
                &it.sent,
                it.patch.as_ref(),
            ));
        }
        GateEffect::ReadKey(key, _) | GateEffect::QueryKey(key, ..) => {
            tap.record(TapEvent::Read(Some(key), wall));
        }
        GateEffect::Check(it) => tap.record(TapEvent::Read(Some(&it.pending.write.key), wall)),
        GateEffect::ReadPart(..) => tap.record(TapEvent::Read(None, wall)),
        _ => {}
    }
}
