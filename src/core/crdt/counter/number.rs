//! Strings with fractions: a counter or a string's number, plus the shares of INCRBYFLOAT.

use super::Counter;
use crate::core::crdt::parts::LiveParts;
use crate::core::crdt::parts::sum::{Sum, total_of};
use crate::core::write::cell::ValueType;
use crate::core::write::decimal::{Decimal, NUMBER_BYTES_MAX};

/// The live parts of a key, read as a number that may have a fraction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Number<'a>(pub(crate) LiveParts<'a>);

impl Number<'_> {
    /// Returns the key's number plus its live shares. Returns `None` if the key has no share, or
    /// its value is no number.
    pub(crate) fn sum(self, value_type: ValueType) -> Option<Sum> {
        self.plus(total_of(self.0.number_shares())?, value_type)
    }

    /// Returns the key's number plus `shares`, or `None` if its value is no number.
    pub(crate) fn plus(self, shares: Decimal, value_type: ValueType) -> Option<Sum> {
        let live = self.0;
        if value_type == ValueType::Counter {
            return Sum::of(
                itoa::Buffer::new().format(Counter(live).sum()).as_bytes(),
                shares,
                false,
            );
        }
        // Below level 4, a SET patches the JSON object that wraps a string (its box). The version's
        // value is then out of date.
        let is_patched = live.parts.hidden().count > 0;
        let value = live
            .version()
            .filter(|it| !is_patched && it.expanded_size() <= NUMBER_BYTES_MAX)?;
        Sum::of(&value.string_bytes()?, shares, false)
    }
}
