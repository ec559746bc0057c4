//! A read-only view of one key at one point in time, on which Redis commands operate.
//!
//! `answering` answers queries from a [`KeyView`], and `editing` turns an edit into a write.

pub(super) mod answering;
pub(super) mod editing;

use std::borrow::Cow;
use std::sync::Arc;

use self::answering::{AnswerBudget, Answering};
use self::editing::ResolvedEdit;
use super::collection::Collection;
use super::collection::version_parts::{MergedPart, PartRanges, VersionParts};
use super::list::Elements;
use super::parts::LiveParts;
use super::{KeyCells, PatchContext};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::request::{
    AnswerHead, AnswerWriter, Edit, Extent, KeyOutcome, KeyQuery, RedisType,
};
use crate::core::write::Value;
use crate::core::write::boxes::is_box_name;
use crate::core::write::cell::{NameRef, ValueType};
use crate::core::write::decimal::Decimal;
use crate::core::write::element::ElementKind;
use crate::core::write::patch::WHOLE_BYTES_MAX;

/// A read-only view of an existing key, as the Redis port sees it at one time. An owned view is a
/// snapshot, which shares its cells with the store.
#[derive(Debug, Clone)]
pub struct KeyView<'a> {
    value_type: ValueType,
    /// The value, if the key is a string. `version` and `cells` are then `None`.
    string: Option<Value>,
    version: Option<VersionParts>,
    cells: Option<Cow<'a, KeyCells>>,
    now: Timestamp,
    pub(crate) until: Timestamp,
    /// The key's memory in bytes. The store fills in the figure when it answers a
    /// [`KeyQuery::Memory`].
    pub(crate) memory: usize,
}

impl<'a> KeyView<'a> {
    /// Returns the view of `value`, which expires at `until`. Takes time in proportion to the
    /// value's size.
    pub fn of(value: &Value, until: Timestamp, now: Timestamp) -> Self {
        Self::of_version(value, until, now, |it| PartRanges::of(it).into())
    }

    /// Like [`KeyView::of`]. `index` returns the byte ranges of the value's parts, perhaps from a
    /// cache.
    pub(crate) fn of_version(
        value: &Value,
        until: Timestamp,
        now: Timestamp,
        index: impl FnOnce(&Value) -> Arc<PartRanges>,
    ) -> Self {
        let version = (!value.is_string()).then(|| VersionParts {
            value: value.clone(),
            places: index(value),
        });
        Self {
            value_type: version
                .as_ref()
                .map_or(ValueType::Other, VersionParts::value_type),
            string: version.is_none().then(|| value.clone()),
            version,
            cells: None,
            now,
            until,
            memory: value.size(),
        }
    }

    /// Returns the view of a key that has cells, or `None` if the key is absent at `now`. `index`
    /// returns the byte ranges of the parts in the value of the key's last PUT.
    pub(crate) fn of_cells(
        cells: Cow<'a, KeyCells>,
        now: Timestamp,
        index: impl FnOnce(&Value) -> Arc<PartRanges>,
    ) -> Option<Self> {
        let lead = cells.lead(now)?;
        let value_type = cells.parts.as_ref().map(|it| lead.value_type(it));
        if value_type == Some(ValueType::Counter) || may_be_string(&cells, now) {
            return Some(Self::of(&cells.value_at(now)?.0, lead.until, now));
        }
        let mut view = match cells.incarnations.value_at(now) {
            Some(value) => Self::of_version(value, lead.until, now, index),
            None => Self {
                value_type: value_type?,
                string: None,
                version: None,
                cells: None,
                now,
                until: lead.until,
                memory: 0,
            },
        };
        // The cells count only if they have the view's type. For example, an array with items other
        // than strings is not a set, so cells do not apply to such an array.
        view.cells = (value_type == Some(view.value_type)).then_some(cells);
        Some(view)
    }

    pub(crate) fn into_owned(self) -> KeyView<'static> {
        KeyView {
            cells: self.cells.map(|it| Cow::Owned(it.into_owned())),
            ..self
        }
    }

    /// Returns the key's value if the key is a string, and otherwise `None`.
    pub(super) fn string(&self) -> Option<&Value> {
        self.string.as_ref()
    }

    pub(super) fn collection(&self) -> Collection<'_> {
        Collection {
            value_type: self.value_type,
            version: self.version.as_ref(),
            cells: self.cells.as_ref().and_then(|it| it.live_parts(self.now)),
        }
    }

    pub(crate) fn kind(&self) -> RedisType {
        self.collection().kind()
    }

    /// True if an observed remove applies to the key, which has these `cells`. Any other key needs
    /// a DELETE.
    ///
    /// A key with a TTL may be a session, of which nothing may survive a logout, unless it is a
    /// counter, or has only counts or elements. The version of a cache entry must be deleted,
    /// because the conflicts of such entries are found by their versions.
    pub(crate) fn allows_observed_remove(
        &self,
        cells: &KeyCells,
        is_cache_entry: bool,
        context: PatchContext,
    ) -> bool {
        let has_version = cells.incarnations.value_at(self.now).is_some();
        let number = self.string().and_then(Decimal::of_value);
        let takes_additions = match self.kind() {
            RedisType::Set | RedisType::SortedSet if !has_version => return true,
            RedisType::Stream => false,
            RedisType::String => number.is_some(),
            _ => true,
        };
        let needs_delete = has_version && (is_cache_entry || cells.incarnations.leader().is_some());
        let is_counter = number == Some(Decimal::default())
            || (cells.live_parts(self.now)).is_some_and(LiveParts::has_increments);
        let may_be_session = self.until < Timestamp::MAX
            && (has_version && !is_counter || self.has_assigned_fields());
        takes_additions && context.is_upgraded && !needs_delete && !may_be_session
    }

    /// True for a hash with a field that was set, and not only incremented.
    fn has_assigned_fields(&self) -> bool {
        let mut buckets = self
            .collection()
            .cells
            .into_iter()
            .flat_map(LiveParts::buckets);
        self.kind() == RedisType::Hash && buckets.any(|it| it.sums.plain() > 0)
    }

    /// Returns the text that key listings and watches show in place of an oversized value.
    pub(crate) fn summary(&self) -> Value {
        let kind = self.kind().name();
        let parts = self.collection().len();
        Value::from_trusted(&format!(
            r#"{{"$summary":{{"type":"{kind}","parts":{parts}}}}}"#
        ))
    }

    /// Returns the JSON text that precedes the first element of a list or a stream.
    pub(crate) fn opening(&self, kind: ElementKind) -> String {
        Elements(self.collection()).opening(kind)
    }

    /// Iterates in order over the fields, members or elements whose labels sort after `label`.
    pub(crate) fn parts_after<'b>(
        &'b self,
        label: Option<&'b str>,
    ) -> impl Iterator<Item = MergedPart<'b>> {
        self.collection().after(label).flatten()
    }

    /// Returns the encoded [answer](crate::core::request::Answer) to `query`. For a large
    /// collection, this call may take long.
    pub fn answer(&self, query: &KeyQuery) -> Value {
        self.answer_up_to(query, WHOLE_BYTES_MAX)
    }

    /// Like [`KeyView::answer`], but truncates the answer once it reaches `bytes_max` bytes.
    pub(crate) fn answer_up_to(&self, query: &KeyQuery, bytes_max: usize) -> Value {
        let mut writer = AnswerWriter::new();
        self.write_answer(
            query,
            &mut writer,
            &mut AnswerBudget::of_response(bytes_max),
        );
        writer.finish()
    }

    /// Returns the encoded answers to the queries, unless the answers exceed `budget`.
    pub(crate) fn answers_within(
        &self,
        queries: &[KeyQuery],
        budget: &mut AnswerBudget,
    ) -> Option<Value> {
        let mut writer = AnswerWriter::new();
        let fit = queries
            .iter()
            .all(|it| self.write_answer(it, &mut writer, budget) != Extent::Cut);
        fit.then(|| writer.finish())
    }

    fn write_answer(
        &self,
        query: &KeyQuery,
        writer: &mut AnswerWriter,
        budget: &mut AnswerBudget,
    ) -> Extent {
        let collection = self.collection();
        let deadline_ms = (self.until < Timestamp::MAX).then(|| self.until.ms());
        let head = AnswerHead {
            kind: collection.kind(),
            len: collection.len(),
            deadline_ms,
            ttl_ms: deadline_ms.map(|it| it.saturating_sub(self.now.ms())),
            number: matches!(query, KeyQuery::Memory).then_some(self.memory),
            extent: Extent::Complete,
        };
        Answering {
            collection,
            string: self.string.as_ref(),
            head,
            writer,
            budget,
        }
        .run(query)
    }

    /// Returns the write that carries out `edit`. `view` is `None` if the key is absent.
    ///
    /// # Errors
    /// Returns the request's final outcome if the edit is rejected or has nothing to write.
    pub fn resolve(
        view: Option<&Self>,
        key: &Key,
        edit: &Edit,
        now: Timestamp,
    ) -> Result<ResolvedEdit, KeyOutcome> {
        editing::resolve(view.map(Self::collection), key, edit, now)
    }
}

/// True if the key's value may be a Redis string, either bare or wrapped in a JSON object (a box).
/// Such an object can also consist of patched fields alone, with no PUT.
fn may_be_string(cells: &KeyCells, now: Timestamp) -> bool {
    if let Some(value) = cells.incarnations.value_at(now) {
        return value.is_string() || cells.incarnations.has_string_value();
    }
    cells.live_parts(now).is_some_and(|live| {
        let first = live
            .parts
            .cells()
            .iter()
            .next()
            .filter(|it| live.includes(it));
        first.is_some_and(|it| matches!(it.name(), NameRef::Field(label, _) if is_box_name(label)))
    })
}
