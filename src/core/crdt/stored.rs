//! The compact form in which a key keeps a cell in memory.
//!
//! The members of a set, and fields with short values, differ mostly in their texts and timestamps.
//! Each such cell keeps only these two, and shares a *template* for the rest: the writer, the
//! deadline, the incarnation tag, and the kinds of its name and content. The text of a share (one
//! writer's total for a field) holds the timestamp of its first write and its amount.
//!
//! After each change of a key's TTL, new cells get a different deadline, which would need a new
//! template. A cell therefore keeps the lower 32 bits of its deadline's milliseconds in its text,
//! if the text has room. One template then serves all deadlines within a period of 49 days.
//!
//! `part_text` stores the text, and `templates` counts the users of each template.

pub(super) mod part_text;
pub(super) mod templates;

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;

use self::part_text::PartText;
use super::CellHeader;
use crate::core::accounting::schedule::Cleanup;
use crate::core::accounting::weights;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::Value;
use crate::core::write::cell::reset::RESET_BYTES;
use crate::core::write::cell::{Cell, CellContent, CellName, FieldCopy, NameRef, hash_with_id};
use crate::core::write::decimal::Decimal;
use crate::core::write::element::is_mark;
use crate::core::write::incarnation::{Basis, Incarnation, IncarnationTag};
use crate::core::write::score::{SCORE_BYTES_MAX, Score, has_marker};
use crate::core::write::share::Share;

/// The longest field value that is copied into a cell's compact text. A field with a longer value
/// keeps its whole [`Cell`], so that repairs can send it without a copy.
const COPIED_BYTES_MAX: usize = 8 * SCORE_BYTES_MAX;

/// A field, member, element or part of a counter, as the store keeps it.
#[derive(Debug, Clone)]
pub(super) struct StoredCell {
    text: PartText,
    timestamp: Timestamp,
    /// The whole cell, or a template: a cell that holds the metadata which many stored cells share.
    /// A template's label, value and timestamp are placeholders.
    pub(super) shared: Arc<Cell>,
}

impl From<Arc<Cell>> for StoredCell {
    fn from(cell: Arc<Cell>) -> Self {
        let json = cell.value().map_or(&[][..], Value::as_ref);
        let text = text_of(&cell, cell.name.label(), json);
        Self {
            text,
            timestamp: cell.id.timestamp,
            shared: cell,
        }
    }
}

/// Returns the compact text that holds `label` and `json` for a cell like `cell`. Returns `Unused`
/// if such a cell is stored whole, without a shared template.
fn text_of(cell: &Cell, label: &str, json: &[u8]) -> PartText {
    let text = match (&cell.name, cell.share()) {
        _ if cell.reset().is_some() => return PartText::Unused,
        (CellName::Share(..), Some(share)) => PartText::new(label, &share_bytes(&share)),
        (
            CellName::Member(_)
            | CellName::Field(_)
            | CellName::FieldOf(..)
            | CellName::Element(..),
            None,
        ) if json.len() <= COPIED_BYTES_MAX => PartText::new(label, json),
        _ => return PartText::Unused,
    };
    #[expect(clippy::cast_possible_truncation, reason = "the template has the rest")]
    text.with_offset(cell.deadline.map_or(0, |it| it.ms() as u32))
}

fn share_bytes(share: &Share) -> [u8; 24] {
    let mut bytes = [0; 24];
    bytes[..8].copy_from_slice(&share.first.timestamp.to_bytes());
    bytes[8..].copy_from_slice(&share.amount.unwrap_or_default().to_bytes());
    bytes
}

/// Wraps `json` as the content of a field. The JSON is not validated, because it comes from a cell
/// that the store already held.
pub(super) fn field_of(json: &[u8]) -> CellContent {
    CellContent::Field(Value::trusted_within(&Bytes::new(), json))
}

/// Returns `deadline` without the low bits that are stored in `text`. The cell's template stores
/// the result.
fn without_offset(deadline: Option<Timestamp>, text: &PartText) -> Option<Timestamp> {
    deadline.map(|it| it.with_ms(it.ms() & !u64::from(text.offset_ms())))
}

impl StoredCell {
    /// Builds a field or member from `blank`, a cell that lacks its label and value. Reuses the
    /// template in `previous` if that template fits, and otherwise stores a new template in
    /// `previous`.
    pub(super) fn from_blank(
        mut blank: Cell,
        label: &str,
        json: &[u8],
        previous: &mut Option<Arc<Cell>>,
    ) -> Self {
        let text = text_of(&blank, label, json);
        if matches!(text, PartText::Unused) {
            blank.name = blank.name.with_label(label.into());
            if blank.reset().is_none() {
                blank.content = field_of(json);
            }
            return Arc::new(blank).into();
        }
        let timestamp = std::mem::take(&mut blank.id.timestamp);
        blank.deadline = without_offset(blank.deadline, &text);
        previous.take_if(|it| **it != blank);
        Self {
            text,
            timestamp,
            shared: previous.get_or_insert_with(|| Arc::new(blank)).clone(),
        }
    }

    /// Returns a template for this cell: a copy without the label, value and timestamp. Similar
    /// cells can share the template.
    pub(super) fn to_template(&self) -> Arc<Cell> {
        let own = &self.shared;
        // A template has a placeholder timestamp, so if the timestamps differ, `shared` is already
        // a template. This happens for a cell that was unpacked, or that is reinserted to recompute
        // the key's sums.
        if own.id.timestamp != self.timestamp {
            return own.clone();
        }
        Arc::new(Cell {
            name: own.name.with_label(Arc::default()),
            content: if own.is_tombstone() || self.is_share() {
                own.content.clone()
            } else {
                CellContent::Member
            },
            tag: own.tag.clone(),
            id: WriteId {
                timestamp: Timestamp::ZERO,
                ..own.id
            },
            deadline: self.template_deadline(),
        })
    }

    pub(super) fn template_deadline(&self) -> Option<Timestamp> {
        without_offset(self.shared.deadline, &self.text)
    }

    pub(super) fn is_member(&self) -> bool {
        matches!(self.shared.name, CellName::Member(_))
    }

    /// True for a share (one writer's running total for a field), and for the tombstone of a share.
    pub(super) fn is_share(&self) -> bool {
        self.shared.share().is_some()
    }

    /// See [`Cell::share`].
    pub(super) fn share(&self) -> Option<Share> {
        let mut share = self.shared.share()?;
        if !self.takes_template() {
            return Some(share);
        }
        let (first, amount) = self.text.json().split_first_chunk()?;
        share.first.timestamp = Timestamp::from_bytes(*first);
        share.amount = share
            .amount
            .and(amount.try_into().ok().map(Decimal::from_bytes));
        Some(share)
    }

    pub(super) fn takes_template(&self) -> bool {
        !matches!(self.text, PartText::Unused)
    }

    #[inline]
    pub(super) fn name(&self) -> NameRef<'_> {
        match &self.shared.name {
            name if !self.takes_template() => name.into(),
            CellName::Field(_) => NameRef::Field(self.text.label(), FieldCopy::Common),
            CellName::FieldOf(_, incarnation) => {
                NameRef::Field(self.text.label(), FieldCopy::OfIncarnation(incarnation))
            }
            CellName::Share(Some(_), name) => {
                NameRef::Field(self.text.label(), FieldCopy::Share(name))
            }
            CellName::Share(None, name) => NameRef::NumberShare(name),
            CellName::Element(kind, _) => NameRef::Element(*kind, self.text.label()),
            _ => NameRef::Member(self.text.label()),
        }
    }

    pub(super) fn to_name(&self) -> CellName {
        if self.takes_template() {
            self.shared.name.with_label(self.label().into())
        } else {
            self.shared.name.clone()
        }
    }

    pub(super) fn to_cell(&self) -> Arc<Cell> {
        if !self.takes_template() {
            return self.shared.clone();
        }
        Arc::new(Cell {
            name: self.to_name(),
            id: self.id(),
            deadline: self.deadline(),
            content: match (self.share(), self.json()) {
                (Some(share), _) => CellContent::Share(share.into()),
                (None, []) => self.shared.content.clone(),
                (None, json) => field_of(json),
            },
            tag: self.tag().cloned(),
        })
    }

    pub(super) fn label(&self) -> &str {
        if self.takes_template() {
            self.text.label_text()
        } else {
            self.shared.name.label()
        }
    }

    /// Returns the value of a field or an element. The result is empty for a tombstone, and for a
    /// cell that has no value of its own, such as a set member.
    pub(super) fn json(&self) -> &[u8] {
        if self.takes_template() && !self.is_share() {
            self.text.json()
        } else {
            self.shared.value().map_or(&[], Value::as_ref)
        }
    }

    /// Returns the cell's entry for the rank index, if it is a sorted-set member or a list or
    /// stream element. The entry is the score, and a text with the label and the value. A long
    /// element's value is left out of the text.
    pub(super) fn score(&self) -> Option<(Score, Cow<'_, PartText>)> {
        let score = match self.name() {
            NameRef::Field(label, FieldCopy::Common) => Score::of_field(label, self.json())?,
            NameRef::Element(_, label) if !is_mark(label) => Score::ZERO,
            _ => return None,
        };
        Some(if self.takes_template() {
            (score, Cow::Borrowed(&self.text))
        } else {
            (score, Cow::Owned(PartText::new(self.label(), &[])))
        })
    }

    fn is_element(&self) -> bool {
        matches!(self.shared.name, CellName::Element(..))
    }

    pub(super) fn id(&self) -> WriteId {
        WriteId {
            timestamp: self.timestamp,
            writer: self.shared.id.writer,
        }
    }

    /// See [`Cell::ids`].
    pub(super) fn ids(&self) -> impl Iterator<Item = WriteId> + use<> {
        std::iter::once(self.id()).chain(self.shared.ids().skip(1))
    }

    /// Returns the latest increment of a total or a share.
    pub(super) fn increment_id(&self) -> WriteId {
        (self.shared.reset()).map_or_else(|| self.id(), |it| it.latest.id)
    }

    /// See [`Cell::first_id`].
    pub(super) fn first_id(&self) -> WriteId {
        match self.shared.name {
            CellName::Total(first) => first,
            _ => self.share().map_or_else(|| self.id(), |it| it.first),
        }
    }

    pub(super) fn deadline(&self) -> Option<Timestamp> {
        let shared = self.shared.deadline?;
        Some(shared.with_ms(shared.ms() | u64::from(self.text.offset_ms())))
    }

    pub(super) fn is_tombstone(&self) -> bool {
        self.shared.is_tombstone()
    }

    pub(super) fn tag(&self) -> Option<&IncarnationTag> {
        self.shared.tag.as_ref()
    }

    /// Returns the incarnation in the cell's tag. A cell without a tag belongs to the same
    /// incarnation as all other untagged cells with its deadline.
    pub(super) fn incarnation(&self) -> Incarnation {
        (self.tag()).map_or_else(
            || Incarnation::ending_at(self.deadline()),
            |tag| tag.incarnation,
        )
    }

    pub(super) fn header(&self) -> CellHeader<'_> {
        CellHeader {
            name: self.name(),
            first_id: self.first_id(),
        }
    }

    pub(super) fn amount(&self) -> i128 {
        self.shared.amount()
    }

    /// Returns the kind of cleanup that a tombstone needs, and `None` for any other cell.
    ///
    /// The store retains a limited number of delete tombstones for unreachable nodes. A busy queue
    /// would crowd out all others, so the tombstone of a list or stream element counts as an
    /// expiry, which is not retained.
    pub(super) fn cleanup(&self) -> Option<Cleanup> {
        match self.shared.content {
            CellContent::Expired => Some(Cleanup::CollectExpired),
            CellContent::Removed if self.is_element() => Some(Cleanup::CollectExpired),
            _ => self.is_tombstone().then_some(Cleanup::CollectDeleted),
        }
    }

    /// Returns the time from which a tombstone can be collected.
    pub(super) fn due_at(&self) -> Timestamp {
        self.deadline().unwrap_or_default().max(self.timestamp)
    }

    /// See [`Cell::bytes`].
    pub(super) fn bytes(&self) -> usize {
        let name = &self.shared.name;
        let content = self.json().len() + self.reset_bytes();
        name.bytes() - name.label().len() + self.name().label().len() + content
    }

    fn reset_bytes(&self) -> usize {
        self.shared.reset().map_or(0, |_| RESET_BYTES)
    }

    /// Returns the memory of the cell, not counting a template that it shares with other cells.
    pub(super) fn weight(&self) -> usize {
        if self.takes_template() {
            let is_ranked =
                (self.is_element() || has_marker(self.text.label())) && !self.json().is_empty();
            return weights::CELL_ENTRY
                + self.text.weight()
                + usize::from(is_ranked) * weights::RANK;
        }
        let label = match self.name() {
            NameRef::Field(label, _) | NameRef::Increment(label) => {
                weights::allocation(size_of::<usize>() + label.len())
            }
            NameRef::Element(_, label) => {
                2 * weights::allocation(size_of::<usize>() + label.len()) + weights::RANK
            }
            _ => 0,
        };
        let value = self
            .shared
            .value()
            .map_or(0, |it| weights::allocation(it.size()));
        let basis = match self.tag().map(|tag| &tag.basis) {
            Some(Basis::Patch(_)) => size_of::<WriteId>(),
            _ => 0,
        };
        weights::CELL_ENTRY + weights::CELL + label + value + basis + self.reset_bytes()
    }

    /// Hashes the name and the write IDs. The result is the same on every replica.
    pub(super) fn fingerprint(&self) -> u64 {
        let hashes = self.ids().map(|id| hash_with_id(self.name().label(), id));
        hashes.fold(0, u64::wrapping_add)
    }
}
