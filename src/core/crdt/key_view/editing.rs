//! Chooses the write that an edit of a Redis collection becomes (ADR 47).
//!
//! A field or member is written even if it already has the requested content. The new write then
//! wins against an earlier, concurrent removal at another site.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::core::crdt::collection::Collection;
use crate::core::crdt::list::Elements;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::request::{
    ClientWrite, Edit, KeyOutcome, MemberRange, PARTS_PER_STEP, RedisType, ScoreOptions,
};
use crate::core::write::cell::ValueType;
use crate::core::write::patch::{Patch, PatchError};
use crate::core::write::score::Score;

/// The write that an edit of a Redis collection becomes, and the number for the reply to the Redis
/// client.
#[derive(Debug)]
pub struct ResolvedEdit {
    /// The write that makes the change.
    pub patch: ClientWrite,
    /// The number for the reply to the Redis client.
    pub count: u32,
    /// True if the edit removes the last field or member of a key that a PUT wrote. The key then
    /// must be removed as a whole, or it would remain as an empty collection.
    pub leaves_empty_version: bool,
}

/// See [`KeyView::resolve`](crate::core::crdt::KeyView::resolve).
pub(super) fn resolve(
    existing: Option<Collection>,
    key: &Key,
    edit: &Edit,
    now: Timestamp,
) -> Result<ResolvedEdit, KeyOutcome> {
    if existing.is_some_and(|it| !edit.takes(it.kind())) {
        return Err(KeyOutcome::Rejected(PatchError::WrongType));
    }
    let collection = existing.unwrap_or(Collection {
        value_type: ValueType::Other,
        version: None,
        cells: None,
    });
    if *edit == Edit::Empty {
        let deletion = |_| ResolvedEdit {
            patch: ClientWrite::delete(key.clone()),
            count: 1,
            leaves_empty_version: false,
        };
        return existing.map(deletion).ok_or(KeyOutcome::Absent);
    }
    let (patch, count) = patch_for(collection, edit, now).ok_or(KeyOutcome::Absent)?;
    if patch.cell_count() == 0 {
        return Err(KeyOutcome::Absent);
    }
    let mut write = ClientWrite::patch(key.clone(), patch);
    // A write to an existing hash is marked `if_exists`, so that a concurrent DELETE also removes
    // the new fields. The hash may be a web session, of which no field may survive a logout.
    write.options.if_exists = existing.is_some() && matches!(edit, Edit::SetFields(_));
    Ok(ResolvedEdit {
        patch: write,
        count: u32::try_from(count).unwrap_or(u32::MAX),
        leaves_empty_version: edit.only_removes()
            && collection.version.is_some()
            && count == collection.len(),
    })
}

/// Returns the patch for `edit`, and the number for the reply to the Redis client. Returns `None`
/// for `Add` and `Empty`, which are handled elsewhere.
fn patch_for(collection: Collection, edit: &Edit, now: Timestamp) -> Option<(Patch, usize)> {
    Some(match edit {
        Edit::Add(_) | Edit::Empty => return None,
        Edit::SetFields(fields) => {
            let fields = fields.iter().map(|(label, it)| (label, Some(it.clone())));
            let (fields, added) = additions(collection, fields);
            (Patch::Fields(fields), added)
        }
        Edit::AddMembers(labels) => {
            let (members, added) = additions(collection, labels.iter().map(|it| (it, true)));
            (Patch::Members(members), added)
        }
        Edit::SetScores(scores, options) => set_scores(collection, scores, *options),
        Edit::Remove(kind, labels) => {
            let found = labels.iter().filter_map(|it| collection.find_state(it));
            removal(
                collection,
                *kind,
                found.map(|(label, _)| label.into()).collect(),
            )
        }
        Edit::RemoveRange(range) => range_removal(collection, RedisType::SortedSet, range),
        Edit::RemoveElements(kind, range) => range_removal(collection, (*kind).into(), range),
        Edit::Push(push) => (
            Elements(collection).push(push, now),
            collection.len() + push.values.len(),
        ),
        Edit::SetElements(kind, elements) => {
            let elements = elements.iter().map(|(label, it)| (label, Some(it.clone())));
            let (elements, added) = additions(collection, elements);
            (Patch::Elements(*kind, elements), added)
        }
    })
}

fn range_removal(collection: Collection, kind: RedisType, range: &MemberRange) -> (Patch, usize) {
    let ranking = collection.ranking();
    let members = ranking.members(ranking.ranks(range)).take(PARTS_PER_STEP);
    removal(
        collection,
        kind,
        members.map(|it| it.text.label_text().into()).collect(),
    )
}

/// Removes duplicate labels from `parts`, keeping the last content of each. If the collection
/// stores a label with different escaping, the stored label is used. Returns the resulting parts,
/// and how many of them are new to the collection.
fn additions<'a, T>(
    collection: Collection,
    parts: impl DoubleEndedIterator<Item = (&'a Arc<str>, T)>,
) -> (Vec<(Arc<str>, T)>, usize) {
    let mut parts: Vec<_> = parts.rev().map(|(label, it)| (label.clone(), it)).collect();
    parts.sort_by(|one, other| one.0.cmp(&other.0));
    parts.dedup_by(|earlier, later| earlier.0 == later.0);
    let mut added = 0;
    for (label, _) in &mut parts {
        match collection.find_state(label) {
            Some((stored, _)) if *stored != **label => *label = stored.into(),
            Some(_) => {}
            None => added += 1,
        }
    }
    (parts, added)
}

fn set_scores(
    collection: Collection,
    scores: &[(Arc<str>, Score)],
    options: ScoreOptions,
) -> (Patch, usize) {
    let mut written = BTreeMap::new();
    let mut count = 0;
    for (label, new) in scores {
        let old = written
            .get(label)
            .copied()
            .or_else(|| collection.find(label)?.score());
        if options.allow(old, *new) {
            count += usize::from(old.is_none_or(|it| options.counts_changes && it != *new));
            written.insert(label, *new);
        }
    }
    let fields = written
        .into_iter()
        .map(|(label, it)| (label.clone(), Some(it.to_value())));
    (Patch::Fields(fields.collect()), count)
}

fn removal(collection: Collection, kind: RedisType, mut labels: Vec<Arc<str>>) -> (Patch, usize) {
    labels.sort_unstable();
    labels.dedup();
    let count = labels.len();
    let patch = match kind.element_kind() {
        Some(kind) => Elements(collection).removal(kind, labels),
        None if kind == RedisType::Set => {
            Patch::Members(labels.into_iter().map(|it| (it, false)).collect())
        }
        None => Patch::Fields(labels.into_iter().map(|it| (it, None)).collect()),
    };
    (patch, count)
}
