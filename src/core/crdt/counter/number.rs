//! Reads a key that INCRBYFLOAT has incremented. Its value is the number in its counter or string,
//! plus each writer's running total of these increments (the writer's share).

use std::fmt::NumBuffer;

use super::Counter;
use crate::core::crdt::parts::LiveParts;
use crate::core::crdt::parts::sum::{Sum, total_of};
use crate::core::write::cell::ValueType;
use crate::core::write::decimal::{Decimal, NUMBER_BYTES_MAX};

/// The live parts of a key, read as a number that may have a fraction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Number<'a>(pub(crate) LiveParts<'a>);

impl Number<'_> {
    /// Returns the key's number plus its live shares, the per-writer totals of INCRBYFLOAT. Returns
    /// `None` if the key has no share, or if the key's value is not a number.
    pub(crate) fn sum(self, value_type: ValueType) -> Option<Sum> {
        self.plus(total_of(self.0.number_shares())?, value_type)
    }

    /// Returns the key's number plus `shares`, or `None` if the key's value is not a number.
    pub(crate) fn plus(self, shares: Decimal, value_type: ValueType) -> Option<Sum> {
        let live = self.0;
        if value_type == ValueType::Counter {
            return Sum::of(
                Counter(live)
                    .sum()
                    .format_into(&mut NumBuffer::new())
                    .as_bytes(),
                shares,
                false,
            );
        }
        // If a patch has overridden a field of the last PUT, the PUT's number is out of date and is
        // not used. Storage format 4 stores a Redis SET as such a patch: it changes the JSON object
        // that wraps the string.
        let is_patched = live.parts.hidden().count > 0;
        let value = live
            .version()
            .filter(|it| !is_patched && it.expanded_size() <= NUMBER_BYTES_MAX)?;
        Sum::of(&value.string_bytes()?, shares, false)
    }
}
