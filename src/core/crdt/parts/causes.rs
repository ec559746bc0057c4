//! A set of writes that shrinks to two machine words once all the writes are stable.

use triomphe::Arc;

use crate::core::accounting::weights;
use crate::core::clock::Clock;
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::Dependencies;
use crate::core::write::cell::CellChange;

/// [`Dependencies`] in a compact form.
#[derive(Debug, Clone, Default)]
pub(crate) struct Causes {
    base: Timestamp,
    /// `None` in place of an empty clock. The `Arc` lets a key be packed and unpacked without
    /// copying the clock.
    clock: Option<Arc<Clock>>,
}

impl Causes {
    /// Adds the dependencies of a write that has made these `changes`.
    ///
    /// The clock stays unchanged if the write depends only on its own writer's earlier writes. A
    /// reader depends on the IDs of the key's cells anyway, and each ID implies those earlier
    /// writes.
    pub(crate) fn merge_for(&mut self, changes: &[CellChange], deps: &Dependencies) {
        self.base = self.base.max(deps.base);
        let is_implied = |(writer, upto)| {
            let mut ids = changes.iter().map(|it| it.cell().map(|cell| cell.id));
            ids.all(|id| id.is_some_and(|it| it.writer == writer && it.timestamp >= upto))
        };
        if !deps.clock.iter().all(is_implied) {
            self.clock_mut().merge(&deps.clock);
        }
    }

    pub(crate) fn add(&mut self, id: WriteId) {
        let clock = self.clock_mut();
        clock.raise(id.writer, id.timestamp);
        clock.shrink_to_fit();
    }

    fn clock_mut(&mut self) -> &mut Clock {
        Arc::make_mut(self.clock.get_or_insert_default())
    }

    /// Drops the clock entries that are stable and at most `gc_horizon`, and raises `base` to cover
    /// the dropped entries. Returns the freed bytes.
    pub(crate) fn prune(&mut self, gc_horizon: Timestamp, stable: &Watermark) -> usize {
        let weight = self.weight();
        let Some(clock) = self.clock.as_mut().map(Arc::make_mut) else {
            return 0;
        };
        let entries = clock.len();
        clock.retain(|writer, upto| upto > gc_horizon.min(stable.get(&writer.member)));
        if clock.len() < entries {
            self.base = self.base.max(stable.highest());
            clock.shrink_to_fit();
        }
        self.clock.take_if(|clock| clock.is_empty());
        weight - self.weight()
    }

    pub(crate) fn has_entries(&self) -> bool {
        self.clock.is_some()
    }

    pub(crate) fn to_dependencies(&self) -> Dependencies {
        Dependencies {
            base: self.base,
            clock: self.clock.as_deref().cloned().unwrap_or_default(),
        }
    }

    /// Returns the memory of the clock.
    pub(crate) fn weight(&self) -> usize {
        let weight = |clock: &Clock| weights::CLOCK + clock.len() * weights::CLOCK_ENTRY;
        self.clock.as_deref().map_or(0, weight)
    }
}
