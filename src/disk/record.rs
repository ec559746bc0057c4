//! The records of the write-ahead log, which docs/internals/storage.md describes.
//!
//! Directories outlive versions: when a type in a record changes, the record becomes a new kind and
//! the old kind is still read. `tests/fixtures/` has a directory of each format.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::reading::Readers;
use super::{PersistBatch, format1};
use crate::core::causality::clock::{Clock, Watermark};
use crate::core::causality::vector_clock::{StableClock, StableId};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::ClusterState;
use crate::core::replication::replica::{MergeMarks, ReplicaCheckpoint};
use crate::core::sharding::slots::SlotSet;
use crate::core::store::{MalformedChanges, Store};
use crate::core::wire::ProgressReport;

/// One record.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Record {
    /// A process begins this generation.
    Generation(Generation),
    /// A checkpoint of format 1. These are only read.
    Format1(Box<format1::CheckpointV1>),
    /// A segment begins, which is of use together with all from the first one on.
    Begun {
        /// The number of the first segment that is needed.
        first: u64,
    },
    /// Changed keys, and the replica's state after these changes.
    Checkpoint(CheckpointRecord),
}

impl Record {
    /// Decodes only [`Record::whole_slots`] from the bytes of a record.
    pub(super) fn whole(bytes: &[u8]) -> Option<SlotSet> {
        const CHECKPOINT_KINDS: [u32; 2] = [1, 3];
        let (kind, rest) = postcard::take_from_bytes::<u32>(bytes).ok()?;
        let whole = postcard::take_from_bytes(rest).map(|(whole, _)| whole);
        CHECKPOINT_KINDS
            .contains(&kind)
            .then(|| whole.unwrap_or_default())
    }

    /// Returns the slots whose keys are all in this record, if it is a checkpoint.
    pub(super) fn whole_slots(&self) -> Option<&SlotSet> {
        match self {
            Self::Checkpoint(checkpoint) => Some(&checkpoint.whole),
            Self::Format1(checkpoint) => Some(&checkpoint.whole),
            Self::Generation(_) | Self::Begun { .. } => None,
        }
    }

    /// Returns the number of stable clock entries in this record.
    pub(super) fn stable_entries(&self) -> usize {
        match self {
            Self::Checkpoint(it) => it.stable_clocks.iter().map(|clock| clock.len()).sum(),
            Self::Format1(_) | Self::Generation(_) | Self::Begun { .. } => 0,
        }
    }
}

/// See [`Record::Checkpoint`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CheckpointRecord {
    whole: SlotSet,
    changes: Bytes,
    collected: Clock,
    member: Member,
    generation: Generation,
    time: Timestamp,
    report: Arc<ProgressReport>,
    stable: Arc<Watermark>,
    merge_marks: MergeMarks,
    /// `None` if unchanged since the previous checkpoint of the segment.
    cluster: Option<Arc<ClusterState>>,
    /// The stable clock parts that the report names and the previous one of the segment did not.
    stable_clocks: Vec<Arc<Clock>>,
}

/// The seldom-changing parts of the segment's previous checkpoint, which are not written again.
#[derive(Debug, Default)]
pub(super) struct Known {
    cluster: Option<Arc<ClusterState>>,
    stable_clocks: Vec<StableId>,
}

impl Known {
    /// Builds the record of a checkpoint.
    pub(super) fn record(&mut self, save: PersistBatch) -> Record {
        let PersistBatch {
            changes,
            checkpoint: memory,
            ..
        } = save;
        let previous = self.cluster.replace(memory.cluster.clone());
        let is_new = previous.is_none_or(|previous| !Arc::ptr_eq(&previous, &memory.cluster));
        Record::Checkpoint(CheckpointRecord {
            whole: changes.complete_slots,
            changes: changes.bytes.into(),
            collected: changes.collected,
            member: memory.member,
            generation: memory.generation,
            time: memory.hlc,
            stable_clocks: self.new_stable_clocks(&memory.report),
            report: memory.report,
            stable: memory.stable,
            merge_marks: memory.merge_marks,
            cluster: is_new.then_some(memory.cluster),
        })
    }

    fn new_stable_clocks(&mut self, report: &ProgressReport) -> Vec<Arc<Clock>> {
        let previous = std::mem::take(&mut self.stable_clocks);
        let mut new = Vec::new();
        for stable in stable_clocks(report) {
            let mut written = previous.iter().chain(&self.stable_clocks);
            if !written.any(|id| *id == stable.id()) {
                new.push(stable.entries().clone());
            }
            self.stable_clocks.push(stable.id());
        }
        new
    }
}

fn stable_clocks(report: &ProgressReport) -> impl Iterator<Item = &StableClock> {
    report
        .range_states
        .iter()
        .map(|it| it.coverage.clock.stable())
}

/// Replays the records of a log.
#[derive(Debug)]
pub(super) struct Told {
    generation: Generation,
    readers: Readers,
    /// The last checkpoint, with its cluster filled in and its clocks resolved as far as possible.
    last: Option<CheckpointRecord>,
    last_of_format1: Option<format1::CheckpointV1>,
}

impl Told {
    pub(super) fn nothing() -> Self {
        Self {
            generation: Generation::UNKNOWN,
            readers: Readers::start(),
            last: None,
            last_of_format1: None,
        }
    }

    /// Replays the next record, except for its changes in the `void` slots.
    pub(super) fn take(&mut self, record: Record, void: &Arc<SlotSet>) {
        match record {
            Record::Generation(generation) => self.generation = self.generation.max(generation),
            Record::Begun { .. } => {}
            Record::Format1(checkpoint) => {
                self.readers.take(checkpoint.changes.clone(), void);
                self.generation = self.generation.max(checkpoint.generation);
                self.last_of_format1 = Some(checkpoint.after(self.last_of_format1.take()));
            }
            Record::Checkpoint(checkpoint) => {
                self.readers.take(checkpoint.changes.clone(), void);
                self.generation = self.generation.max(checkpoint.generation);
                self.last = Some(checkpoint.after(self.last.take()));
            }
        }
    }

    /// Returns the latest generation that was begun, the replica's state, and its keys.
    ///
    /// # Errors
    /// When the changes cannot be decoded, or the last checkpoint is incomplete.
    pub(super) fn finish(
        self,
    ) -> Result<(Generation, Option<ReplicaCheckpoint>, Store), MalformedChanges> {
        let mut store = self.readers.finish()?;
        let memory = match (self.last, self.last_of_format1) {
            (Some(last), _) => Some(last.into_memory(&mut store).ok_or(MalformedChanges)?),
            (None, old) => old.and_then(|old| old.migrate(&mut store)),
        };
        let memory = memory.map(|memory| ReplicaCheckpoint {
            // Peers may have heard of a generation that ended before its first checkpoint.
            generation: self.generation,
            ..memory
        });
        Ok((self.generation, memory, store))
    }
}

impl CheckpointRecord {
    /// Fills in the parts that are unchanged since the previous checkpoint.
    fn after(mut self, previous: Option<Self>) -> Self {
        let new = self.stable_clocks.drain(..).map(Arc::unwrap_or_clone);
        let mut known: Vec<StableClock> = new.map(StableClock::new).collect();
        if let Some(previous) = previous {
            known.extend(stable_clocks(&previous.report).cloned());
            self.cluster = self.cluster.or(previous.cluster);
        }
        for range_state in &mut Arc::make_mut(&mut self.report).range_states {
            let lookup = |id| known.iter().find(|stable| stable.id() == id).cloned();
            range_state.coverage.clock.resolve(lookup);
        }
        self
    }

    fn into_memory(self, store: &mut Store) -> Option<ReplicaCheckpoint> {
        let is_resolved = stable_clocks(&self.report).all(StableClock::is_resolved);
        store.record_collected(&self.collected);
        Some(ReplicaCheckpoint {
            member: self.member,
            generation: self.generation,
            hlc: self.time,
            report: self.report,
            stable: self.stable,
            cluster: self.cluster.filter(|_| is_resolved)?,
            merge_marks: self.merge_marks,
        })
    }
}
