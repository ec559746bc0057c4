//! Fixed-point numbers for the increments of Redis fields, scores and fractions (ADR 58).
//!
//! A floating-point sum depends on the order of its terms, so replicas could disagree. These
//! fixed-point numbers add exactly, and have 17 decimal places, as many as Redis prints.

use std::fmt;
use std::fmt::NumBuffer;

use serde::{Deserialize, Serialize};

use super::Value;

const DECIMALS: usize = 17;
const ONE: i128 = 100_000_000_000_000_000;
/// The exclusive limit on a number's magnitude: 10^19, in units of 10^-17. The limit admits all
/// 64-bit integers, and leaves room in an `i128` for the concurrent increments of 80 writers.
const UNITS_END: u128 = 10_u128.pow(36);
/// The smallest magnitude, in units of 10^-17, at which a score may be rounded to a [`Decimal`]. A
/// smaller score would keep at most nine significant digits.
const ROUNDED_SCORE_MIN: u128 = 10_u128.pow(9);
/// The length of the longest text that Redis parses as a number.
pub(crate) const NUMBER_BYTES_MAX: usize = 5_119;

/// A fixed-point number: a multiple of 10^-17. The type is aligned to only 4 bytes, so that it does
/// not enlarge the outcome type that every write returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[repr(Rust, packed(4))]
pub struct Decimal(i128);

impl Decimal {
    /// Parses a number such as `-1.5` or `25e-3`, and rounds it. Returns `None` for any other text,
    /// and for a number that [does not fit](Self::fits).
    pub fn parse(text: &[u8]) -> Option<Self> {
        Some(round(text)?.0)
    }

    /// Parses a stored Redis string.
    pub(crate) fn of_value(value: &Value) -> Option<Self> {
        let is_short = value.expanded_size() <= NUMBER_BYTES_MAX;
        Self::parse(&is_short.then(|| value.string_bytes())??)
    }

    /// Like [`Decimal::parse`], but returns `None` for a score so close to zero that rounding it to
    /// 17 decimal places would lose significant digits.
    pub fn parse_score(text: &[u8]) -> Option<Self> {
        let (score, is_exact) = round(text)?;
        (is_exact || score.0.unsigned_abs() >= ROUNDED_SCORE_MIN).then_some(score)
    }

    /// Converts an integer, or returns `None` unless the integer [fits](Self::fits).
    pub fn of_integer(integer: i128) -> Option<Self> {
        Some(Self(integer.checked_mul(ONE)?)).filter(|it| it.fits())
    }

    /// True if the magnitude is below 10^19.
    pub fn fits(self) -> bool {
        self.0.unsigned_abs() < UNITS_END
    }

    /// Returns the sum, wrapping on overflow. One writer's total may grow without bound while
    /// another's shrinks, and wrapping keeps the sum of both correct.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self(self.0.wrapping_add(other.0))
    }

    /// Returns the number as an integer, or `None` if it has a fraction or exceeds 64 bits.
    pub fn to_integer(self) -> Option<i64> {
        let whole = self.0 / ONE;
        whole.try_into().ok().filter(|_| whole * ONE == { self.0 })
    }

    /// Returns the nearest double.
    #[expect(clippy::cast_precision_loss, reason = "the cast rounds to the nearest")]
    pub fn to_double(self) -> f64 {
        match self.to_integer() {
            Some(integer) => integer as f64,
            None => self.to_string().parse().unwrap_or_default(),
        }
    }

    /// Returns the number in units of 10^-17.
    pub(crate) fn units(self) -> i128 {
        self.0
    }

    pub(crate) fn of_units(units: i128) -> Self {
        Self(units)
    }

    pub(crate) fn to_bytes(self) -> [u8; 16] {
        self.0.to_ne_bytes()
    }

    pub(crate) fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(i128::from_ne_bytes(bytes))
    }
}

impl From<i64> for Decimal {
    fn from(integer: i64) -> Self {
        Self(i128::from(integer) * ONE)
    }
}

impl fmt::Display for Decimal {
    /// Prints no exponent, and no zero at the end of a fraction.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut buffer = NumBuffer::new();
        let digits = self.0.unsigned_abs().format_into(&mut buffer);
        let (whole, fraction) = digits.split_at(digits.len().saturating_sub(DECIMALS));
        if self.0.is_negative() {
            f.write_str("-")?;
        }
        f.write_str(if whole.is_empty() { "0" } else { whole })?;
        match fraction.trim_end_matches('0') {
            "" => Ok(()),
            kept => write!(f, ".{kept:0>0$}", DECIMALS - fraction.len() + kept.len()),
        }
    }
}

/// Parses `text` and rounds it to 17 decimals. The flag is true if the rounding has lost nothing.
fn round(text: &[u8]) -> Option<(Decimal, bool)> {
    if text.len() > NUMBER_BYTES_MAX {
        return None;
    }
    let text = str::from_utf8(text).ok()?;
    let magnitude = text.trim_prefix(['-', '+']);
    let (mantissa, exponent) = magnitude.split_once(['e', 'E']).unwrap_or((magnitude, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent = exponent
        .parse::<i16>()
        .ok()
        .filter(|it| (-400..400).contains(it))?;
    // `places` counts the digits that are still to be kept. The digits after those are rounded off.
    let mut places = i32::try_from(whole.len() + DECIMALS).ok()? + i32::from(exponent);
    let mut units: i128 = 0;
    let mut is_exact = true;
    for digit in whole.chars().chain(fraction.chars()) {
        let digit = digit.to_digit(10)?;
        if places > 0 {
            units = units.checked_mul(10)?.checked_add(digit.into())?;
        } else {
            units = units.checked_add((places == 0 && digit >= 5).into())?;
            is_exact &= digit == 0;
        }
        places -= 1;
    }
    units = units.checked_mul(10_i128.checked_pow(places.try_into().unwrap_or(0))?)?;
    let number = Decimal(if text.starts_with('-') { -units } else { units });
    (number.fits() && whole.len() + fraction.len() > 0).then_some((number, is_exact))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(text: &str) -> Option<String> {
        Decimal::parse(text.as_bytes()).map(|it| it.to_string())
    }

    #[test]
    fn a_number_is_rounded_to_17_decimals_and_printed_without_an_exponent() {
        for (text, expected) in [
            ("-0", "0"),
            ("+007.50", "7.5"),
            (".05", "0.05"),
            ("5.", "5"),
            ("-25E-3", "-0.025"),
            ("5.0e3", "5000"),
            ("1.5e-17", "0.00000000000000002"),
            ("4e-18", "0"),
            ("9e-300", "0"),
            ("-9223372036854775808", "-9223372036854775808"),
        ] {
            assert_eq!(printed(text).as_deref(), Some(expected));
        }
    }

    #[test]
    fn other_texts_and_large_numbers_are_refused() {
        for text in [
            "",
            ".",
            "-",
            " 1",
            "1 ",
            "1e",
            "e1",
            "--1",
            "1.2.3",
            "inf",
            "nan",
            "0x10",
            "1e19",
            "1e99999",
            &"9".repeat(50),
        ] {
            assert_eq!(printed(text), None, "{text}");
        }
    }

    #[test]
    fn a_tiny_score_must_be_exact() {
        let fits = |text: &str| Decimal::parse_score(text.as_bytes()).is_some();
        assert_eq!(
            ["1e-17", "1.5e-17", "1.2345678901234567e-5"].map(fits),
            [true, false, true]
        );
    }

    #[test]
    fn opposite_shares_cancel_however_large_they_grow() {
        let share = |step: i64| (0..500).fold(Decimal::from(1), |sum, _| sum.plus(step.into()));
        assert_eq!(share(i64::MAX).plus(share(-i64::MAX)).to_integer(), Some(2));
    }
}
