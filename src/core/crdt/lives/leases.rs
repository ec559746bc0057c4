//! The leases of one key: for each life, the deadline that its latest touch has set.

use std::sync::Arc;

use crate::core::clock::Clock;
use crate::core::crdt::CellHeader;
use crate::core::crdt::sequence::time_bounds::TimeBounds;
use crate::core::crdt::sequence::{Sequence, Summary};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::Value;
use crate::core::write::cell::{Cell, CellContent, CellName, NameRef};
use crate::core::write::life::Life;

/// A lease's copy of the version's value.
#[derive(Debug, Clone)]
pub(crate) enum ValueCopy {
    /// The touch saw no live version in the life, or a string has replaced its value.
    Missing,
    Held(Value),
    /// The deadline of the lease has passed.
    Removed,
}

/// The latest touch of one life.
#[derive(Debug, Clone)]
pub(crate) struct Lease {
    pub(crate) life: Life,
    pub(crate) id: WriteId,
    /// [`Timestamp::MAX`] if the life never expires.
    pub(crate) deadline: Timestamp,
    pub(crate) copy: ValueCopy,
}

impl Lease {
    pub(crate) fn header(&self) -> CellHeader<'_> {
        CellHeader {
            name: NameRef::Lease(&self.life),
            first_id: self.id,
        }
    }

    pub(crate) fn to_cell(&self) -> Arc<Cell> {
        Arc::new(Cell {
            name: CellName::Lease(self.life),
            id: self.id,
            deadline: Some(self.deadline).filter(|it| *it < Timestamp::MAX),
            content: match &self.copy {
                ValueCopy::Missing => CellContent::Lease(None),
                ValueCopy::Held(value) => CellContent::Lease(Some(value.clone())),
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

/// One of several leases.
#[derive(Debug, Clone)]
pub(crate) struct ListedLease {
    lease: Lease,
    /// False once nothing belongs to the life. [`Leases::set_used`] changes it.
    is_used: bool,
}

/// The leases to whose lives nothing belongs.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct UnusedLeases {
    pub(crate) count: usize,
    pub(crate) written: TimeBounds,
}

impl UnusedLeases {
    fn include(&mut self, lease: &Lease) {
        self.count += 1;
        self.written.include(lease.id.timestamp);
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct LeaseSummary {
    /// The latest touch of each writer.
    writes: Clock,
    has_copy: bool,
    unused: UnusedLeases,
}

impl Summary<ListedLease> for LeaseSummary {
    const ITEMS_MAX: usize = 16;
    type Context = ();

    fn add_item(&mut self, item: &ListedLease, (): &()) {
        self.writes
            .raise(item.lease.id.writer, item.lease.id.timestamp);
        self.has_copy |= item.lease.held().is_some();
        if !item.is_used {
            self.unused.include(&item.lease);
        }
    }

    fn add(&mut self, other: &Self) {
        self.writes.merge(&other.writes);
        self.has_copy |= other.has_copy;
        self.unused.count += other.unused.count;
        self.unused.written.add(other.unused.written);
    }
}

type LeaseList = Sequence<ListedLease, LeaseSummary>;

/// Leases in the order of their lives. The only lease of a session takes no allocation, and has no
/// room to note whether it is used.
#[derive(Debug, Clone)]
pub(crate) enum Leases {
    One(Lease),
    Other(LeaseList),
}

impl Default for Leases {
    fn default() -> Self {
        Self::Other(LeaseList::default())
    }
}

fn search(list: &LeaseList, life: Life) -> Result<usize, usize> {
    let at = list.partition_point(|it| it.lease.life < life);
    list.get(at)
        .filter(|it| it.lease.life == life)
        .map(|_| at)
        .ok_or(at)
}

/// Changes.
impl Leases {
    /// Stores a lease in place of any other of its life. One that enters the list counts as used.
    pub(crate) fn set(&mut self, lease: Lease) {
        let listed = |lease| ListedLease {
            lease,
            is_used: true,
        };
        match self {
            Self::One(only) if only.life == lease.life => *only = lease,
            Self::One(only) => {
                *self = Self::Other([listed(only.clone())].into_iter().collect());
                self.set(lease);
            }
            Self::Other(list) if list.len() == 0 => *self = Self::One(lease),
            Self::Other(list) => match search(list, lease.life) {
                Ok(at) => list.update(at, |it| it.lease = lease),
                Err(at) => list.insert(at, listed(lease), &()),
            },
        }
    }

    /// Replaces the copy in the lease of `life`, if there is such a lease.
    pub(super) fn set_copy(&mut self, life: Life, copy: ValueCopy) {
        if let Some(lease) = self.get(life) {
            self.set(Lease { copy, ..*lease });
        }
    }

    pub(super) fn set_used(&mut self, life: Life, is_used: bool) {
        if let Self::Other(list) = self
            && let Ok(at) = search(list, life)
            && list[at].is_used != is_used
        {
            list.update(at, |it| it.is_used = is_used);
        }
    }

    pub(crate) fn remove(&mut self, life: Life) {
        match self {
            Self::One(only) if only.life == life => *self = Self::default(),
            Self::One(_) => {}
            Self::Other(list) => {
                if let Ok(at) = search(list, life) {
                    list.remove(at, &());
                }
                if list.len() == 1 {
                    *self = Self::One(list[0].lease.clone());
                }
            }
        }
    }

    /// Drops the leases that are older than `version`. Takes time in proportion to the others.
    pub(super) fn erase_before(&mut self, version: WriteId) {
        let all = std::mem::take(self);
        for lease in all.written_since(0, Some(version.timestamp.previous())) {
            if lease.id > version {
                self.set(lease.clone());
            }
        }
    }
}

/// Queries.
impl Leases {
    pub(crate) fn len(&self) -> usize {
        self.list().map_or(1, LeaseList::len)
    }

    pub(crate) fn get(&self, life: Life) -> Option<&Lease> {
        match self {
            Self::One(only) => Some(only).filter(|it| it.life == life),
            Self::Other(list) => search(list, life).ok().map(|at| &list[at].lease),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Lease> {
        self.written_since(0, None)
    }

    /// Returns the number of leases up to this name.
    pub(crate) fn count_upto(&self, name: NameRef<'_>) -> usize {
        match self {
            Self::One(only) => (only.header().name <= name).into(),
            Self::Other(list) => list.partition_point(|it| it.lease.header().name <= name),
        }
    }

    /// Iterates from the index `start` on, but may omit the leases that are not later than `since`.
    pub(crate) fn written_since(
        &self,
        start: usize,
        since: Option<Timestamp>,
    ) -> impl Iterator<Item = &Lease> {
        let listed = self.listed(start, move |it| Some(it.writes.highest()) > since);
        listed
            .map(|it| &it.lease)
            .chain(self.only().filter(|_| start == 0))
    }

    /// Iterates over the leases that hold a copy of a value.
    pub(super) fn with_copies(&self) -> impl Iterator<Item = &Lease> {
        let listed = self.listed(0, |it| it.has_copy).map(|it| &it.lease);
        listed.chain(self.only()).filter(|it| it.held().is_some())
    }

    /// Passes some of the leases' writes to `visit`, including the latest of each writer.
    pub(crate) fn visit_ids(&self, mut visit: impl FnMut(WriteId)) {
        match self {
            Self::One(only) => visit(only.id),
            Self::Other(list) => match list.summary() {
                Some(summary) => summary.writes.write_ids().for_each(visit),
                None => list.unsummarized().iter().for_each(|it| visit(it.lease.id)),
            },
        }
    }

    /// `is_used` decides for a key's only lease.
    pub(crate) fn unused(&self, is_used: impl Fn(Life) -> bool) -> UnusedLeases {
        let mut unused = UnusedLeases::default();
        match self {
            Self::One(only) if is_used(only.life) => {}
            Self::One(only) => unused.include(only),
            Self::Other(list) => {
                for item in list.unsummarized() {
                    debug_assert_eq!(item.is_used, is_used(item.lease.life));
                    if !item.is_used {
                        unused.include(&item.lease);
                    }
                }
                return list.summary().map_or(unused, |it| it.unused);
            }
        }
        unused
    }

    /// Iterates over the [unused](Self::unused) leases that were written by `upto`.
    pub(crate) fn unused_upto(
        &self,
        upto: Timestamp,
        is_used: impl Fn(Life) -> bool,
    ) -> impl Iterator<Item = &Lease> {
        let listed = self.listed(0, move |it| it.unused.written.first <= upto);
        listed
            .filter(|it| !it.is_used)
            .map(|it| &it.lease)
            .chain(self.only().filter(|it| !is_used(it.life)))
            .filter(move |it| it.id.timestamp <= upto)
    }

    /// Returns the memory of the list.
    pub(crate) fn weight(&self) -> usize {
        self.list().map_or(0, LeaseList::len) * size_of::<ListedLease>()
    }

    fn listed(
        &self,
        start: usize,
        wanted: impl Fn(&LeaseSummary) -> bool,
    ) -> impl Iterator<Item = &ListedLease> {
        let found = self.list().map(|it| it.search_in(start..it.len(), wanted));
        found.into_iter().flatten()
    }

    fn only(&self) -> Option<&Lease> {
        match self {
            Self::One(only) => Some(only),
            Self::Other(_) => None,
        }
    }

    fn list(&self) -> Option<&LeaseList> {
        match self {
            Self::One(_) => None,
            Self::Other(list) => Some(list),
        }
    }
}
