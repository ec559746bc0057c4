//! Lists. The history has a list as concurrent reads of all keys with its prefix, so the checker
//! finds a key that is missing, stale or resurrected.

use std::collections::BTreeMap;

use super::super::ledger::abbreviated;
use super::super::plan::PlannedRequest;
use super::{Clients, SessionState, key_name};
use crate::checker::{Action, Operation, Outcome};
use crate::core::causality::metadata::Metadata;
use crate::core::causality::waiver::Waiver;
use crate::core::store::ListQuery;
use crate::core::wire::forward::ListPage;

/// The size of a page. The prefixes of one digit match more keys.
const PAGE_KEYS: usize = 12;

/// A list request that has no response yet.
#[derive(Debug)]
pub(in crate::sim) struct PendingList {
    pub(in crate::sim) query: ListQuery,
    pub(in crate::sim) metadata: Metadata,
    client: usize,
    /// The fields that the list's reads have in common.
    read: Operation,
}

impl Clients {
    pub(in crate::sim) fn send_list(&self, planned: &PlannedRequest, now_ms: u64) -> PendingList {
        let session = self.session_for(planned);
        let read = Operation::new(0, "", Action::Get, Outcome::Unknown);
        PendingList {
            query: ListQuery {
                prefix: key_name(planned.key),
                after: String::new(),
                limit: PAGE_KEYS,
                values: true,
            },
            client: planned.client,
            read: session.describe(read, planned, now_ms),
            metadata: session.metadata,
        }
    }

    pub(in crate::sim) fn record_page(
        &mut self,
        sent: &PendingList,
        (page, waiver): (ListPage, &Waiver),
        now_ms: u64,
    ) {
        self.count("lists answered");
        let is_in_page = |key: &str| {
            let end = page.after.as_ref();
            key.starts_with(&sent.query.prefix) && end.is_none_or(|end| key <= end.as_str())
        };
        if !page.keys.is_sorted_by(|one, next| one < next)
            || !page.keys.iter().all(|key| is_in_page(key.as_str()))
            || page.keys.len() > PAGE_KEYS.min(page.values.len())
        {
            let text = format!("{:?} gave {:?}", sent.query, page.keys);
            self.report("malformed page", text);
        }
        let known = self.operations.iter().filter(|it| is_in_page(&it.key));
        let mut values: BTreeMap<_, _> = known.map(|it| (it.key.clone(), None)).collect();
        for (key, value) in page.keys.iter().zip(&page.values) {
            values.insert(key.as_str().to_owned(), Some(abbreviated(value.json())));
        }
        let mut parents = sent.read.parents.clone();
        let unwaived = self.unwaived(&parents, waiver);
        for (key, value) in values {
            let mut read = sent.read.clone();
            if !waiver.missing.is_empty() {
                read.parents.clone_from(&unwaived);
            }
            read.outcome = self.read_outcome(&key, value);
            (read.id.0, read.key, read.end_ms) = (self.operations.len() as u64, key, Some(now_ms));
            parents.push(read.id);
            self.operations.push(read);
        }
        let metadata = page.metadata;
        self.continue_session(sent.client, SessionState { metadata, parents });
    }
}
