//! Lists and batch reads. The history has each as concurrent reads of all its keys, so the checker
//! finds a key that is missing, stale or resurrected, and an effect without its cause.

use std::collections::BTreeMap;

use causet::checker::{self, Action, Operation, Outcome};
use causet::core::id::Key;
use causet::core::metadata::Metadata;
use causet::core::metadata::waiver::Waiver;
use causet::core::snapshot::Snapshot;
use causet::core::store::{KeyOrder, ListQuery, Selection};

use super::super::ledger::abbreviated;
use super::super::plan::{self, PlannedRequest};
use super::{Clients, SessionState, key_name};

/// The size of a page. The prefixes of one digit match more keys.
const PAGE_KEYS: usize = 12;

/// The number of keys in a batch read.
const SNAPSHOT_KEYS: u32 = 4;

/// A read of many keys that has no response yet.
#[derive(Debug)]
pub(crate) struct PendingRead {
    pub(crate) selection: Selection,
    pub(crate) metadata: Metadata,
    client: usize,
    /// The fields that the reads have in common.
    read: Operation,
}

fn selection_for(planned: &PlannedRequest) -> Selection {
    if planned.action == plan::Action::Snapshot {
        let numbers = planned.key..planned.key + SNAPSHOT_KEYS;
        let keys: Vec<Key> = numbers.filter_map(|it| Key::new(&key_name(it))).collect();
        return Selection::of_keys(&keys, usize::MAX);
    }
    // A prefix of all keys makes a page that ends early, and includes the busy ones.
    let query = ListQuery {
        prefix: if planned.key == 1 {
            "k".to_owned()
        } else {
            key_name(planned.key)
        },
        after: String::new(),
        limit: PAGE_KEYS,
        values: true,
    };
    let order = [KeyOrder::Ascending, KeyOrder::Descending][usize::from(planned.client % 4 == 3)];
    Selection::Page(query, order)
}

impl Clients {
    pub(crate) fn send_read(&self, planned: &PlannedRequest, now_ms: u64) -> PendingRead {
        let session = self.session_for(planned);
        let read = Operation::new(0, "", Action::Get, Outcome::Unknown);
        PendingRead {
            selection: selection_for(planned),
            client: planned.client,
            read: session.describe(read, planned, now_ms),
            metadata: session.metadata,
        }
    }

    pub(crate) fn record_read(
        &mut self,
        sent: &PendingRead,
        snapshot: Snapshot,
        waiver: &Waiver,
        now_ms: u64,
    ) {
        let mut parents = sent.read.parents.clone();
        let unwaived = self.unwaived(&parents, waiver);
        let first = parents.len();
        for (key, value) in self.states_in(&sent.selection, &snapshot) {
            let mut read = sent.read.clone();
            if !waiver.missing.is_empty() {
                read.parents.clone_from(&unwaived);
            }
            read.outcome = self.read_outcome(&key, value);
            read.id.0 = self.operations.len() as u64;
            read.key = key;
            read.end_ms = Some(now_ms);
            parents.push(read.id);
            (self.sent_timestamps).insert(read.id, snapshot.metadata.timestamp);
            self.operations.push(read);
        }
        if snapshot.is_consistent {
            self.count("snapshots checked");
            let reads = parents[first..].to_vec();
            self.snapshots.push(checker::Snapshot { reads });
        }
        let metadata = snapshot.metadata;
        self.continue_session(sent.client, SessionState { metadata, parents });
    }

    /// Checks the form of a response, and returns the value of each known key that it covers.
    fn states_in(
        &mut self,
        selection: &Selection,
        snapshot: &Snapshot,
    ) -> BTreeMap<String, Option<String>> {
        if matches!(selection, Selection::Page(..)) {
            self.count("lists answered");
        }
        let entries = &snapshot.entries;
        let order = selection.order();
        let is_covered = |key: &Key| selection.contains(key, snapshot.after.as_ref());
        if !entries.is_sorted_by(|a, b| order.compare(a.key.as_bytes(), b.key.as_bytes()).is_lt())
            || !entries
                .iter()
                .all(|it| is_covered(&it.key) && it.value.is_some())
            || entries.len() > PAGE_KEYS
        {
            self.report("malformed page", format!("{selection:?} gave {entries:?}"));
        }
        let known = self.operations.iter().map(|it| &it.key);
        let known = known.filter(|key| Key::new(key).is_some_and(|key| is_covered(&key)));
        let mut states: BTreeMap<_, _> = known.map(|key| (key.clone(), None)).collect();
        for entry in entries {
            let value = entry.value.as_ref().map(|it| abbreviated(it.json()));
            states.insert(entry.key.as_str().to_owned(), value);
        }
        states
    }
}
