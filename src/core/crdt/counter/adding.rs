//! Checks a Redis increment against its key, and chooses the share to which the increment adds (ADR
//! 58).
//!
//! A *share* is one writer's running total for one field, score or fractional number.

use std::sync::Arc;

use super::number::Number;
use crate::core::crdt::stored::StoredCell;
use crate::core::crdt::{KeyCells, KeyView, PatchContext};
use crate::core::id::timestamp::Timestamp;
use crate::core::request::{Addition, RedisType};
use crate::core::write::boxes::integer;
use crate::core::write::decimal::{Decimal, NUMBER_BYTES_MAX};
use crate::core::write::incarnation::Incarnation;
use crate::core::write::patch::PatchError;
use crate::core::write::plan::{PatchPlan, PlannedIncarnation, PlannedShare};
use crate::core::write::share::{Share, ShareAuthor};

/// An increment that has passed two checks: the key has the right type, and the result is in range.
#[derive(Debug)]
pub(crate) struct CheckedAddition {
    /// The label under which the field is stored.
    pub(crate) label: Option<Arc<str>>,
    amount: Decimal,
    /// The number after the increment.
    pub(crate) result: Decimal,
}

impl CheckedAddition {
    /// Checks `addition` against the key. `view` is `None` if the key is absent.
    ///
    /// # Errors
    /// [`PatchError::Overflow`] if the value or the result is not a number that a share can hold.
    pub(crate) fn of(
        addition: &Addition,
        view: Option<&KeyView>,
        cells: &KeyCells,
        now: Timestamp,
    ) -> Result<Self, PatchError> {
        let has_parts = matches!(addition.kind, RedisType::Hash | RedisType::SortedSet);
        if view.is_some_and(|it| it.kind() != addition.kind)
            || has_parts != addition.label.is_some()
        {
            return Err(PatchError::WrongType);
        }
        let mut label = addition.label.clone();
        let before = match (view, &mut label) {
            (None, _) => Some(Decimal::default()),
            (Some(view), Some(label)) => field_number(view, label, addition.is_integer),
            (Some(view), None) => {
                string_number(view, addition.is_integer).filter(|_| shows_shares(cells, now))
            }
        };
        let fits = |it: &Decimal| it.fits() && (!addition.is_integer || it.to_integer().is_some());
        let result = before
            .filter(fits)
            .map(|it| it.plus(addition.amount))
            .filter(fits);
        Ok(Self {
            label,
            amount: addition.amount,
            result: result.ok_or(PatchError::Overflow)?,
        })
    }

    /// Records in `plan` which share (this writer's running total) the increment continues or
    /// begins. The plan's incarnation must already be set.
    pub(crate) fn plan(
        self,
        cells: &KeyCells,
        context: PatchContext,
        now: Timestamp,
        plan: &mut PatchPlan,
    ) {
        if let PlannedIncarnation::Joined(tag) = &mut plan.incarnation
            && let Some(live) = cells.live_parts(now)
            && let Some(cell) = match &self.label {
                Some(label) => own_share(
                    live.copies_of(label.as_bytes())
                        .filter(|it| live.includes(it)),
                    tag.incarnation,
                    context,
                ),
                None => own_share(live.number_shares(), tag.incarnation, context),
            }
            && let Some((share, own_tag)) = cell.share().zip(cell.tag())
        {
            tag.basis.clone_from(&own_tag.basis);
            // The share goes on from its whole amount, because each replica subtracts a reset.
            let whole = cell
                .shared
                .reset()
                .map(|it| Decimal::of_units(it.latest.amount));
            let amount = whole.or(share.amount).map(|it| it.plus(self.amount));
            plan.shares = vec![PlannedShare::Continue(
                cell.to_name(),
                Share { amount, ..share },
            )];
        } else {
            let author = ShareAuthor::new(context.writer, context.totals_ended_upto);
            plan.shares = vec![PlannedShare::Begin(self.label, author, self.amount)];
        }
    }
}

/// Finds the shares (running totals) among the live `cells` to which this writer may keep adding,
/// and returns the latest one.
fn own_share<'a>(
    cells: impl Iterator<Item = &'a StoredCell>,
    incarnation: Incarnation,
    context: PatchContext,
) -> Option<&'a StoredCell> {
    let is_own = |cell: &&StoredCell| {
        let writer = cell.increment_id().writer;
        writer == context.writer
            || context.inherits_shares && writer.member == context.writer.member
    };
    let open = cells.filter(|it| {
        it.is_share()
            && it.incarnation() == incarnation
            && it.first_id().timestamp > context.totals_ended_upto
    });
    open.filter(is_own).max_by_key(|it| it.increment_id())
}

/// Returns the current number of a field, which is zero if the field is absent. Also replaces
/// `label` with the spelling under which the field is stored.
fn field_number(view: &KeyView, label: &mut Arc<str>, is_integer: bool) -> Option<Decimal> {
    let Some((stored, state)) = view.collection().find_state(label) else {
        return Some(Decimal::default());
    };
    if *stored != **label {
        *label = stored.into();
    }
    if is_integer && state.shares.is_none() {
        return integer(state.text()?.as_bytes()).map(Decimal::from);
    }
    state.sum(label.as_bytes())?.exact()
}

fn string_number(view: &KeyView, is_integer: bool) -> Option<Decimal> {
    let text = view
        .string()
        .filter(|it| it.expanded_size() <= NUMBER_BYTES_MAX)?
        .string_bytes()?;
    if is_integer {
        integer(&text).map(Decimal::from)
    } else {
        Decimal::parse(&text)
    }
}

/// True if a share (a per-writer increment) would be added to the key's string when the key is
/// read. False if the string is not a number, or was written by patching the JSON object that wraps
/// a string.
fn shows_shares(cells: &KeyCells, now: Timestamp) -> bool {
    let state = cells.live_parts(now).zip(cells.lead(now));
    state.is_none_or(|(live, lead)| {
        cells.later_box_field(now).is_none()
            && Number(live)
                .plus(Decimal::default(), lead.value_type(live.parts))
                .is_some()
    })
}
