//! Parses non-negative JSON integers in any notation that a client's JSON library may produce.
//!
//! Some libraries store every number as a double and print 7 as `7.0`, or 1797000000000 as
//! `1.797E12`. Others print large numbers as strings, so that JavaScript does not round them. If a
//! double can represent an integer, this module parses that integer without rounding. Such parsing
//! requires the `float_roundtrip` feature of `serde_json`.

use std::fmt;

use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

/// A non-negative integer parsed from a JSON number or string. Numbers saturate at `u64::MAX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JsonInteger(pub u64);

impl<'de> Deserialize<'de> for JsonInteger {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(IntegerVisitor)
    }
}

struct IntegerVisitor;

impl Visitor<'_> for IntegerVisitor {
    type Value = JsonInteger;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a non-negative integer")
    }

    fn visit_u64<E>(self, number: u64) -> Result<JsonInteger, E> {
        Ok(JsonInteger(number))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<JsonInteger, E> {
        if number < 0.0 || number.fract() != 0.0 {
            return Err(E::invalid_value(Unexpected::Float(number), &self));
        }
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "the number is a non-negative integer, and the cast saturates"
        )]
        Ok(JsonInteger(number as u64))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<JsonInteger, E> {
        let number = text.parse().map(JsonInteger);
        number.map_err(|_| E::invalid_value(Unexpected::Str(text), &self))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Option<u64> {
        let read = serde_json::from_str(json);
        read.ok().map(|JsonInteger(number)| number)
    }

    #[test]
    fn an_integer_parses_the_same_in_every_notation() {
        for json in ["7", "7.0", "7e0", "70E-1", "0.7e+1", "7.000000", "\"7\""] {
            assert_eq!(read(json), Some(7), "{json}");
        }
        for json in [
            "1797123456002.000000",
            "1.797123456002E12",
            "1797123456002000e-3",
        ] {
            assert_eq!(read(json), Some(1_797_123_456_002), "{json}");
        }
        assert_eq!(read("0.0"), Some(0));
        assert_eq!(read("-0.0"), Some(0));
    }

    #[test]
    fn integers_that_fit_a_double_are_parsed_exactly() {
        for number in [(1_u64 << 53) - 1, 1 << 53, 1 << 60] {
            assert_eq!(read(&format!("{number}.0")), Some(number));
        }
    }

    #[test]
    fn a_number_that_is_too_large_saturates() {
        assert_eq!(read("18446744073709551616"), Some(u64::MAX));
        assert_eq!(read("1e300"), Some(u64::MAX));
    }

    #[test]
    fn negative_fractional_and_non_numeric_values_are_rejected() {
        for json in [
            "-1", "-1.0", "1.5", "1e-1", "1e400", "null", "true", "[1]", "\"\"", "\"1.5\"",
            "\"-1\"", "\"x\"",
        ] {
            assert_eq!(read(json), None, "{json}");
        }
    }
}
