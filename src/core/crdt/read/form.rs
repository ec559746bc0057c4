//! Describes how patches have built a key's value. Tools that edit or restore the key need this
//! description.

use serde::{Deserialize, Serialize};

use crate::core::crdt::KeyCells;
use crate::core::crdt::counter::Counter;
use crate::core::crdt::counter::number::Number;
use crate::core::id::timestamp::Timestamp;
use crate::core::write::cell::ValueType;
use crate::core::write::patch::ReservedId;

/// Describes how patches have built a key's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PatchedForm {
    /// The type of the value. It is never `ValueType::Other`.
    pub value_type: ValueType,
    /// The time of the patch that created the key. `None` if a PUT created it.
    pub created: Option<Timestamp>,
    /// True if a touch has set the deadline.
    pub is_touched: bool,
    /// The counter's initial value (the increment [`ReservedId::Initial`]), or 0 if there is none.
    pub initial: i128,
    /// The count that an import has added from a backup (the increment [`ReservedId::Restored`]),
    /// if any.
    pub restored: Option<i128>,
}

impl KeyCells {
    /// Describes the key's value at `now`. Returns `None` if the key is absent, reads exactly as
    /// its last PUT wrote it, or is a number with a fraction.
    pub(crate) fn form(&self, now: Timestamp) -> Option<PatchedForm> {
        let live = self.live_parts(now)?;
        let lead = self.lead(now)?;
        let value_type = lead.value_type(live.parts);
        let buckets = live.buckets().filter(|it| it.key.value_type == value_type);
        let began = buckets.map(|it| it.key.incarnation.began()).min();
        // A number with a fraction gets no description, because no HTTP patch could produce it.
        let is_fraction = Number(live)
            .sum(lead.value_type(live.parts))
            .is_some_and(|it| it.text().contains('.'));
        if began.is_none() && live.parts.hidden().count == 0 || is_fraction {
            return None;
        }
        let created = match began.filter(|_| lead.cell_type.is_some()) {
            // Cells from storage format 3 do not record when their incarnation began, so the oldest
            // cell gives the best estimate.
            Some(Timestamp::ZERO) => live.cells().map(|it| it.first_id().timestamp).min(),
            began => began,
        };
        Some(PatchedForm {
            value_type,
            created,
            is_touched: self.incarnations.ttl_override(lead.incarnation).is_some(),
            initial: Counter(live).initial().unwrap_or(0),
            restored: Counter(live).amount_of(ReservedId::Restored.label()),
        })
    }
}
