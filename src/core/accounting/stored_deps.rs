//! The form in which the store keeps a version's dependencies until they are stable.
//!
//! Dependencies take seconds to become stable. In a large store, a separate allocation would leave
//! the CPU's cache in that time, so freeing it and reusing its memory would each cost a cache miss.
//! A short dependency clock is therefore stored inline.

use std::sync::Arc;

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;
use crate::core::write::Dependencies;

/// The most clock entries that are stored inline, without an allocation. This number suffices for a
/// client that has seen recent writes of three replicas.
pub(super) const INLINE_ENTRIES: usize = 3;

/// The [`Dependencies`] of one stored version: inline if the clock is short, and otherwise on the
/// heap.
#[derive(Debug, Clone)]
pub(crate) enum StoredDeps {
    Inline {
        base: Timestamp,
        /// The clock's entries in order, followed by `None`.
        entries: [Option<(Arc<Writer>, Timestamp)>; INLINE_ENTRIES],
    },
    Shared(Arc<Dependencies>),
}

impl StoredDeps {
    /// Converts `deps`. `share` interns a writer: it returns the one allocation that all versions
    /// use for that writer.
    pub(crate) fn new(
        deps: Arc<Dependencies>,
        mut share: impl FnMut(Writer) -> Arc<Writer>,
    ) -> Self {
        if deps.clock.len() > INLINE_ENTRIES {
            return Self::Shared(deps);
        }
        let mut entries = deps.clock.iter().map(|(it, upto)| (share(it), upto));
        Self::Inline {
            base: deps.base,
            entries: std::array::from_fn(|_| entries.next()),
        }
    }

    pub(crate) fn restore(&self) -> Arc<Dependencies> {
        match self {
            Self::Inline { base, entries } => Arc::new(Dependencies {
                base: *base,
                clock: (entries.iter().flatten().map(|(it, upto)| (**it, *upto))).collect(),
            }),
            Self::Shared(deps) => deps.clone(),
        }
    }

    pub(crate) fn base(&self) -> Timestamp {
        match self {
            Self::Inline { base, .. } => *base,
            Self::Shared(deps) => deps.base,
        }
    }

    /// Returns the number of entries in the clock.
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Inline { entries, .. } => entries.iter().flatten().count(),
            Self::Shared(deps) => deps.clock.len(),
        }
    }

    /// True if `condition` holds for every entry of the clock.
    pub(crate) fn all(&self, condition: impl Fn(&Writer, Timestamp) -> bool) -> bool {
        match self {
            Self::Inline { entries, .. } => {
                (entries.iter().flatten()).all(|(writer, upto)| condition(writer, *upto))
            }
            Self::Shared(deps) => (deps.clock.iter()).all(|(it, upto)| condition(&it, upto)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::writer;

    #[test]
    fn short_and_long_lists_come_back_unchanged() {
        for length in 0..=5 {
            let entry = |n: u16| (writer(n), Timestamp::from_ms(n.into()));
            let deps = Arc::new(Dependencies {
                base: Timestamp::from_ms(9),
                clock: (1..=length).map(entry).collect(),
            });
            let stored = StoredDeps::new(deps.clone(), Arc::new);
            assert_eq!(stored.restore(), deps);
            assert_eq!((stored.base(), stored.len()), (deps.base, length.into()));
            for limit in 0..=5 {
                let is_below = stored.all(|_, upto| upto.ms() <= limit);
                assert_eq!(is_below, u64::from(length) <= limit);
            }
        }
    }
}
