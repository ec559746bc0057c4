//! The sender's side of repairing a key that is too large for one page (protocol §4, ADR 38).
//!
//! A page leaves out the cells of a large key, and is then *open*. The sender keeps a snapshot of
//! that key, and the requester fetches it in *fragments*, in the order of the cells' names.
//!
//! Invariant: all fragments show the key at the moment of the page's clock.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::page::{self, LargeKey, PageLimits, PageQuery, Paging, RepairPage, adapt_patch};
use crate::core::Millis;
use crate::core::crdt::CellQuery;
use crate::core::id::Key;
use crate::core::id::writer::WriteId;
use crate::core::store::Store;
use crate::core::store::layout::staging::Fragment;
use crate::core::write::cell::CellName;

/// Beyond this number of open pages, the least recently read one ends, and its repair starts again.
const OPEN_PAGES_MAX: usize = 64;
/// An open page ends after this time without a request.
const IDLE_MAX_MS: Millis = 30_000;

/// The keys whose cells an open page leaves out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageRest {
    /// Identifies the snapshot at its sender, across restarts.
    pub id: u64,
    /// In the order in which they are fetched.
    pub keys: Vec<Key>,
}

/// A request for the next fragment of a large key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FragmentQuery {
    /// The [ID](PageRest::id) of the snapshot.
    pub id: u64,
    /// One of the page's large keys.
    pub key: Key,
    /// The end of the previous fragment; `None` asks for the key's first.
    pub after: Option<CellName>,
}

impl Fragment {
    /// Keeps only the cells that are new to the requester, and lists the others, as
    /// [`RepairPage::adapt`] does for a page.
    pub fn adapt(&mut self, has_had: impl Fn(&WriteId) -> bool) {
        if let Some(write) = &mut self.write {
            adapt_patch(write, has_had);
        }
    }
}

/// The snapshots of an open page's large keys, and the time of the last request for them.
#[derive(Debug)]
struct ServedPage {
    id: u64,
    keys: Vec<LargeKey>,
    read_at: Millis,
}

/// The open pages that a store has sent.
#[derive(Debug)]
pub struct ServedPages {
    last_id: u64,
    /// The least recently read comes first.
    pages: VecDeque<ServedPage>,
    now: Millis,
}

impl ServedPages {
    /// Returns an empty set of pages. `last_id` must be far from the IDs of the node's earlier
    /// runs.
    pub fn numbered_after(last_id: u64) -> Self {
        Self {
            last_id,
            pages: VecDeque::new(),
            now: 0,
        }
    }

    /// Sets the current time, and ends the pages that their requesters have abandoned.
    pub fn advance(&mut self, now: Millis) {
        self.now = now;
        self.pages.retain(|page| now < page.read_at + IDLE_MAX_MS);
    }

    /// Returns the number of open pages.
    pub fn count(&self) -> usize {
        self.pages.len()
    }

    /// Like [`Store::read_page`], but leaves out the cells of each key that alone exceeds both
    /// `limits` and `key_limits`. If there are such keys, the page is open.
    pub fn read_page(
        &mut self,
        store: &Store,
        queries: Vec<PageQuery>,
        limits: PageLimits,
        key_limits: PageLimits,
        paging: Paging,
    ) -> (RepairPage, Option<PageRest>) {
        // An open page costs a distant peer two more round trips.
        let key_bytes_max = match paging {
            Paging::WholeKeys => usize::MAX,
            Paging::Parts | Paging::AllCells => key_limits.bytes.max(limits.bytes),
        };
        let (page, keys) = page::read(store.contents(), queries, limits, key_bytes_max, paging);
        if keys.is_empty() {
            return (page, None);
        }
        self.last_id = self.last_id.wrapping_add(1);
        let rest = PageRest {
            id: self.last_id,
            keys: keys.iter().map(|it| it.key.clone()).collect(),
        };
        if self.pages.len() == OPEN_PAGES_MAX {
            self.pages.pop_front();
        }
        self.pages.push_back(ServedPage {
            id: rest.id,
            keys,
            read_at: self.now,
        });
        (page, Some(rest))
    }

    /// Returns the requested fragment, or `None` if its page has ended. A page ends with the last
    /// fragment of its last key.
    pub fn read_fragment(
        &mut self,
        store: &Store,
        query: &FragmentQuery,
        limits: PageLimits,
    ) -> Option<Fragment> {
        let at = self.pages.iter().position(|page| page.id == query.id)?;
        let mut page = self.pages.remove(at)?;
        let index = page.keys.iter().position(|it| it.key == query.key)?;
        let large = &page.keys[index];
        let peer = CellQuery {
            clock: &large.peer_clock,
            complete_upto: large.complete_upto,
            ranges_have_incarnations: large.ranges_have_incarnations,
        };
        let range = large
            .cells
            .range_for(peer, query.after.as_ref(), limits.bytes);
        store
            .meter()
            .count_scan(range.examined + 8 * range.changes.len());
        let fragment = Fragment {
            write: large.cells.write_of(&large.key, range.changes),
            upto: range.upto,
        };
        if fragment.upto.is_some() || index + 1 < page.keys.len() {
            page.read_at = self.now;
            self.pages.push_back(page);
        }
        Some(fragment)
    }
}
