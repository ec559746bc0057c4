//! The TTL overrides of one key: for each incarnation, the deadline that its latest touch has set.

use std::sync::Arc;

use crate::core::clock::Clock;
use crate::core::crdt::CellHeader;
use crate::core::crdt::sequence::time_bounds::TimeBounds;
use crate::core::crdt::sequence::{Sequence, Summary};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::Value;
use crate::core::write::cell::{Cell, CellContent, CellName, NameRef};
use crate::core::write::incarnation::Incarnation;

/// A TTL override's copy of the value of the key's last PUT. The copy restores the value at a
/// replica where the value had expired before the override arrived.
#[derive(Debug, Clone)]
pub(crate) enum ValueCopy {
    /// The override has no copy. Either the incarnation had no live PUT when the override was
    /// written, or a Redis string has replaced the PUT's value.
    Missing,
    Held(Value),
    /// The copy was dropped, because the deadline of the TTL override has passed.
    Removed,
}

/// The deadline that the latest touch (such as EXPIRE) has set for one incarnation of a key.
#[derive(Debug, Clone)]
pub(crate) struct TtlOverride {
    pub(crate) incarnation: Incarnation,
    pub(crate) id: WriteId,
    /// [`Timestamp::MAX`] if the incarnation never expires.
    pub(crate) deadline: Timestamp,
    pub(crate) copy: ValueCopy,
}

impl TtlOverride {
    pub(crate) fn header(&self) -> CellHeader<'_> {
        CellHeader {
            name: NameRef::TtlOverride(&self.incarnation),
            first_id: self.id,
        }
    }

    pub(crate) fn to_cell(&self) -> Arc<Cell> {
        Arc::new(Cell {
            name: CellName::TtlOverride(self.incarnation),
            id: self.id,
            deadline: Some(self.deadline).filter(|it| *it < Timestamp::MAX),
            content: match &self.copy {
                ValueCopy::Missing => CellContent::TtlOverride(None),
                ValueCopy::Held(value) => CellContent::TtlOverride(Some(value.clone())),
                ValueCopy::Removed => CellContent::Expired,
            },
            tag: None,
        })
    }

    pub(super) fn held(&self) -> Option<&Value> {
        match &self.copy {
            ValueCopy::Held(value) => Some(value),
            ValueCopy::Missing | ValueCopy::Removed => None,
        }
    }
}

/// A TTL override and its `is_used` flag, as stored in a key that has several overrides.
#[derive(Debug, Clone)]
pub(crate) struct ListedTtlOverride {
    ttl_override: TtlOverride,
    /// False once no version or cell belongs to the override's incarnation.
    /// [`TtlOverrides::set_used`] changes it.
    is_used: bool,
}

/// The count and the write times of the TTL overrides whose incarnations have no version and no
/// cells left.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct UnusedTtlOverrides {
    pub(crate) count: usize,
    pub(crate) written: TimeBounds,
}

impl UnusedTtlOverrides {
    fn include(&mut self, ttl_override: &TtlOverride) {
        self.count += 1;
        self.written.include(ttl_override.id.timestamp);
    }
}

/// A summary of adjacent TTL overrides, which lets a search skip all those overrides.
#[derive(Debug, Clone, Default)]
pub(crate) struct TtlOverrideSummary {
    /// The timestamp of each writer's latest override.
    writes: Clock,
    has_copy: bool,
    unused: UnusedTtlOverrides,
}

impl Summary<ListedTtlOverride> for TtlOverrideSummary {
    const ITEMS_MAX: usize = 16;
    type Context = ();

    fn add_item(&mut self, item: &ListedTtlOverride, (): &()) {
        self.writes
            .raise(item.ttl_override.id.writer, item.ttl_override.id.timestamp);
        self.has_copy |= item.ttl_override.held().is_some();
        if !item.is_used {
            self.unused.include(&item.ttl_override);
        }
    }

    fn add(&mut self, other: &Self) {
        self.writes.merge(&other.writes);
        self.has_copy |= other.has_copy;
        self.unused.count += other.unused.count;
        self.unused.written.add(other.unused.written);
    }
}

type TtlOverrideList = Sequence<ListedTtlOverride, TtlOverrideSummary>;

/// A key's TTL overrides, in the order of their incarnations. A key with a single override, such as
/// a typical web session, stores the override inline, with no allocation and no `is_used` flag.
#[derive(Debug, Clone)]
pub(crate) enum TtlOverrides {
    One(TtlOverride),
    Other(TtlOverrideList),
}

impl Default for TtlOverrides {
    fn default() -> Self {
        Self::Other(TtlOverrideList::default())
    }
}

fn search(list: &TtlOverrideList, incarnation: Incarnation) -> Result<usize, usize> {
    let at = list.partition_point(|it| it.ttl_override.incarnation < incarnation);
    list.get(at)
        .filter(|it| it.ttl_override.incarnation == incarnation)
        .map(|_| at)
        .ok_or(at)
}

/// The methods that change the state.
impl TtlOverrides {
    /// Stores a TTL override, replacing any for the same incarnation. A new entry of the list
    /// starts with `is_used` set.
    pub(crate) fn set(&mut self, ttl_override: TtlOverride) {
        let listed = |ttl_override| ListedTtlOverride {
            ttl_override,
            is_used: true,
        };
        match self {
            Self::One(only) if only.incarnation == ttl_override.incarnation => *only = ttl_override,
            Self::One(only) => {
                *self = Self::Other([listed(only.clone())].into_iter().collect());
                self.set(ttl_override);
            }
            Self::Other(list) if list.len() == 0 => *self = Self::One(ttl_override),
            Self::Other(list) => match search(list, ttl_override.incarnation) {
                Ok(at) => list.update(at, |it| it.ttl_override = ttl_override),
                Err(at) => list.insert(at, listed(ttl_override), &()),
            },
        }
    }

    /// Replaces the copy of the PUT's value that the TTL override of `incarnation` holds. Does
    /// nothing if there is no such override.
    pub(super) fn set_copy(&mut self, incarnation: Incarnation, copy: ValueCopy) {
        if let Some(ttl_override) = self.get(incarnation) {
            self.set(TtlOverride {
                copy,
                ..*ttl_override
            });
        }
    }

    pub(super) fn set_used(&mut self, incarnation: Incarnation, is_used: bool) {
        if let Self::Other(list) = self
            && let Ok(at) = search(list, incarnation)
            && list[at].is_used != is_used
        {
            list.update(at, |it| it.is_used = is_used);
        }
    }

    pub(crate) fn remove(&mut self, incarnation: Incarnation) {
        match self {
            Self::One(only) if only.incarnation == incarnation => *self = Self::default(),
            Self::One(_) => {}
            Self::Other(list) => {
                if let Ok(at) = search(list, incarnation) {
                    list.remove(at, &());
                }
                if list.len() == 1 {
                    *self = Self::One(list[0].ttl_override.clone());
                }
            }
        }
    }

    /// Drops the TTL overrides that are older than `version`. Takes time in proportion to the
    /// overrides that stay.
    pub(super) fn erase_before(&mut self, version: WriteId) {
        let all = std::mem::take(self);
        for ttl_override in all.written_since(0, Some(version.timestamp.previous())) {
            if ttl_override.id > version {
                self.set(ttl_override.clone());
            }
        }
    }
}

/// The methods that only read the state.
impl TtlOverrides {
    pub(crate) fn len(&self) -> usize {
        self.list().map_or(1, TtlOverrideList::len)
    }

    pub(crate) fn get(&self, incarnation: Incarnation) -> Option<&TtlOverride> {
        match self {
            Self::One(only) => Some(only).filter(|it| it.incarnation == incarnation),
            Self::Other(list) => search(list, incarnation)
                .ok()
                .map(|at| &list[at].ttl_override),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &TtlOverride> {
        self.written_since(0, None)
    }

    /// Returns the number of TTL overrides whose cell name sorts at or before `name`.
    pub(crate) fn count_upto(&self, name: NameRef<'_>) -> usize {
        match self {
            Self::One(only) => (only.header().name <= name).into(),
            Self::Other(list) => list.partition_point(|it| it.ttl_override.header().name <= name),
        }
    }

    /// Iterates over the TTL overrides from the index `start` on. As an optimization, overrides
    /// that were written at or before `since` may be skipped.
    pub(crate) fn written_since(
        &self,
        start: usize,
        since: Option<Timestamp>,
    ) -> impl Iterator<Item = &TtlOverride> {
        let listed = self.listed(start, move |it| Some(it.writes.highest()) > since);
        listed
            .map(|it| &it.ttl_override)
            .chain(self.only().filter(|_| start == 0))
    }

    /// Iterates over the TTL overrides that hold a copy of a value.
    pub(super) fn with_copies(&self) -> impl Iterator<Item = &TtlOverride> {
        let listed = self.listed(0, |it| it.has_copy).map(|it| &it.ttl_override);
        listed.chain(self.only()).filter(|it| it.held().is_some())
    }

    /// Calls `visit` with the latest write ID of each writer among the TTL overrides, and perhaps
    /// with earlier IDs too.
    pub(crate) fn visit_ids(&self, mut visit: impl FnMut(WriteId)) {
        match self {
            Self::One(only) => visit(only.id),
            Self::Other(list) => match list.summary() {
                Some(summary) => summary.writes.write_ids().for_each(visit),
                None => list
                    .unsummarized()
                    .iter()
                    .for_each(|it| visit(it.ttl_override.id)),
            },
        }
    }

    /// Summarizes the TTL overrides whose incarnations have no version and no cells left. The
    /// callback `is_used` is needed for a single inline override, which stores no such flag.
    pub(crate) fn unused(&self, is_used: impl Fn(Incarnation) -> bool) -> UnusedTtlOverrides {
        let mut unused = UnusedTtlOverrides::default();
        match self {
            Self::One(only) if is_used(only.incarnation) => {}
            Self::One(only) => unused.include(only),
            Self::Other(list) => {
                for item in list.unsummarized() {
                    debug_assert_eq!(item.is_used, is_used(item.ttl_override.incarnation));
                    if !item.is_used {
                        unused.include(&item.ttl_override);
                    }
                }
                return list.summary().map_or(unused, |it| it.unused);
            }
        }
        unused
    }

    /// Iterates over the [unused](Self::unused) TTL overrides that were written at or before
    /// `upto`.
    pub(crate) fn unused_upto(
        &self,
        upto: Timestamp,
        is_used: impl Fn(Incarnation) -> bool,
    ) -> impl Iterator<Item = &TtlOverride> {
        let listed = self.listed(0, move |it| it.unused.written.first <= upto);
        listed
            .filter(|it| !it.is_used)
            .map(|it| &it.ttl_override)
            .chain(self.only().filter(|it| !is_used(it.incarnation)))
            .filter(move |it| it.id.timestamp <= upto)
    }

    /// Returns the memory of the list.
    pub(crate) fn weight(&self) -> usize {
        self.list().map_or(0, TtlOverrideList::len) * size_of::<ListedTtlOverride>()
    }

    fn listed(
        &self,
        start: usize,
        wanted: impl Fn(&TtlOverrideSummary) -> bool,
    ) -> impl Iterator<Item = &ListedTtlOverride> {
        let found = self.list().map(|it| it.search_in(start..it.len(), wanted));
        found.into_iter().flatten()
    }

    fn only(&self) -> Option<&TtlOverride> {
        match self {
            Self::One(only) => Some(only),
            Self::Other(_) => None,
        }
    }

    fn list(&self) -> Option<&TtlOverrideList> {
        match self {
            Self::One(_) => None,
            Self::Other(list) => Some(list),
        }
    }
}
