//! Translates the ledger's writes into their effects on incarnations, and compares them with their
//! requests.

use std::fmt;

use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::WriteId;
use causet::core::request::{Change, Expire};
use causet::core::write::cell::{Cell, CellChange, CellContent, CellName};
use causet::core::write::incarnation::Incarnation;

use super::clients::Request;
use super::texts::is_cached;
use crate::clock::EPOCH_MS;
use crate::ledger::RecordedWrite;
use crate::patches::Excuses;
use crate::plan::Text;

/// The deadline of a string that does not expire.
pub(super) const NEVER: u64 = u64::MAX;

/// The write that an owner has made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// A DEL or an eviction, which erases the older incarnations.
    Removal,
    /// Erases the older incarnations, and begins one.
    Put,
    /// A string cell that begins an incarnation.
    Creation,
    /// A string cell in an existing incarnation.
    Overwrite,
    /// A rewrite cell in the incarnation of a PUT.
    Rewrite,
    /// TTL overrides, and no new text.
    Touch,
}

/// A write to a key of the string clients. An incarnation goes by the ID of its first write.
pub(super) struct StringWrite<'a> {
    pub(super) recorded: &'a RecordedWrite,
    pub(super) id: WriteId,
    pub(super) form: Form,
    /// The incarnation whose text the write sets, and that text.
    pub(super) saved: Option<(WriteId, Text)>,
    /// The incarnations whose deadline the write moves.
    pub(super) overridden: Vec<WriteId>,
    /// The incarnations whose string cells the write removes.
    pub(super) ended: Vec<WriteId>,
    pub(super) deadline_ms: u64,
    pub(super) excuses: Excuses,
}

impl<'a> StringWrite<'a> {
    /// `earlier` has the writes of the same key that were made before.
    pub(super) fn new(recorded: &'a RecordedWrite, earlier: &[Self], excuses: Excuses) -> Self {
        let id = recorded.id;
        let content = &recorded.version.content;
        let mut write = Self {
            recorded,
            id,
            form: match (content.cell_changes(), content.value()) {
                (Some(_), _) => Form::Touch,
                (None, Some(_)) => Form::Put,
                (None, None) => Form::Removal,
            },
            saved: content.value().and_then(Text::decode).map(|it| (id, it)),
            overridden: Vec::new(),
            ended: Vec::new(),
            deadline_ms: recorded.deadline.map_or(NEVER, Timestamp::ms),
            excuses,
        };
        let changes = content.cell_changes().into_iter().flat_map(|it| it.iter());
        for cell in changes.filter_map(CellChange::cell) {
            write.add_cell(cell, earlier);
        }
        write
    }

    fn add_cell(&mut self, cell: &Cell, earlier: &[Self]) {
        let first_of = |incarnation: Incarnation| {
            earlier
                .iter()
                .find(|it| Incarnation::begun_by(it.id) == incarnation)
        };
        let (form, incarnation) = match &cell.name {
            CellName::TtlOverride(incarnation) => {
                return self
                    .overridden
                    .extend(first_of(*incarnation).map(|it| it.id));
            }
            CellName::String(first) if *first == self.id => (Form::Creation, *first),
            CellName::String(first) => (Form::Overwrite, *first),
            CellName::Rewrite(version) => (Form::Rewrite, *version),
            name => panic!("no command of a string client writes the cell {name:?}"),
        };
        if let CellContent::Field(value) = &cell.content {
            self.form = form;
            self.saved = Text::decode(value).map(|text| (incarnation, text));
        } else {
            self.ended.push(incarnation);
        }
    }

    pub(super) fn text(&self) -> Option<Text> {
        self.saved.map(|(_, text)| text)
    }

    pub(super) fn saves(&self, incarnation: WriteId) -> bool {
        self.saved.is_some_and(|(it, _)| it == incarnation)
    }

    pub(super) fn is_active_in(&self, incarnation: WriteId) -> bool {
        self.saves(incarnation) || self.overridden.contains(&incarnation)
    }

    /// True if the write overwrites or removes the text that `save` has given `incarnation`.
    pub(super) fn replaces(&self, save: &StringWrite<'_>, incarnation: WriteId) -> bool {
        self.id > save.id && (self.saves(incarnation) || self.ended.contains(&incarnation))
    }

    pub(super) fn erases(&self, incarnation: WriteId) -> bool {
        matches!(self.form, Form::Removal | Form::Put) && incarnation < self.id
    }

    pub(super) fn is_separated(&self) -> bool {
        !self.excuses.separations.is_empty()
    }

    /// True if the write has the text of `request`, and a form that some state of the key allows.
    pub(super) fn fulfils(&self, request: &Request) -> bool {
        let expire = request.write.options.expire;
        let text = match &request.write.change {
            Change::Delete => return self.form == Form::Removal,
            Change::Touch => return self.form == Form::Touch && self.ended.is_empty(),
            Change::Patch(_) | Change::Edit(_) | Change::Copy(_) => return false,
            Change::Put(value) => {
                return self.form == Form::Put && self.text() == Text::decode(value);
            }
            Change::Save(value) => Text::decode(value),
        };
        let is_evictable = is_cached(&self.recorded.key);
        let needs_put = is_evictable || matches!(text, Some(Text::Integer(_)));
        let has_deadline = self.deadline_ms != NEVER;
        let is_allowed = match self.form {
            Form::Touch => return !is_evictable && self.ended.is_empty(),
            Form::Put => needs_put || !has_deadline,
            Form::Creation => !needs_put && has_deadline && !request.write.options.if_exists,
            Form::Overwrite | Form::Rewrite => {
                !is_evictable && self.overridden.is_empty() == expire.is_none()
            }
            Form::Removal => false,
        };
        is_allowed && self.text() == text
    }

    /// True if the write has the deadline that `request` has stated, if any.
    pub(super) fn has_deadline_of(&self, request: &Request) -> bool {
        let write = &request.write;
        match write.options.expire.or(write.ttl_ms.map(Expire::After)) {
            Some(Expire::After(ms)) => {
                (request.earliest_ms + ms..=self.id.timestamp.ms() + ms).contains(&self.deadline_ms)
            }
            Some(Expire::Never) => self.deadline_ms == NEVER,
            None => true,
        }
    }
}

/// Returns a wall time in milliseconds since the start of the run.
pub(super) fn relative_ms(wall_ms: u64) -> i128 {
    i128::from(wall_ms) - i128::from(EPOCH_MS)
}

/// Abbreviates each write ID to its time.
impl fmt::Display for StringWrite<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = |id: &WriteId| relative_ms(id.timestamp.ms());
        let owner = self.id.writer.member.address();
        let at_ms = self.recorded.at_ms;
        write!(
            f,
            "#{} by {owner} at {at_ms} ms: {:?}",
            time(&self.id),
            self.form
        )?;
        if let Some((incarnation, text)) = &self.saved {
            write!(f, " {text:?} in #{}", time(incarnation))?;
        }
        for (verb, incarnations) in [("leases", &self.overridden), ("ends", &self.ended)] {
            for incarnation in incarnations {
                write!(f, ", {verb} #{}", time(incarnation))?;
            }
        }
        if self.deadline_ms != NEVER {
            write!(f, ", until {}", relative_ms(self.deadline_ms))?;
        }
        let notes = [
            (self.recorded.is_eviction, "an eviction"),
            (self.excuses.is_lost, "lost"),
            (self.is_separated(), "out of reach"),
        ];
        let mut notes = notes.iter().filter(|(applies, _)| *applies);
        notes.try_for_each(|(_, note)| write!(f, ", {note}"))
    }
}
