//! Whole numbers in JSON, however a client's library writes them.
//!
//! Some libraries keep every number as a double, and write 7 back as `7.0`, and 1797000000000 as `1.797E12`.
//! Others write long numbers as texts, for the sake of browsers. What a double can hold is read exactly, by `serde_json`'s feature
//! `float_roundtrip`.

use std::fmt;

use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

/// A number from 0 on; one beyond the largest `u64` counts as that.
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
        f.write_str("a whole number from 0 on")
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
            reason = "it is whole and not negative; what is too large becomes the largest"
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
    fn a_whole_number_is_the_same_however_it_is_written() {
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
    fn doubles_are_exact_as_far_as_they_can_count() {
        for number in [(1_u64 << 53) - 1, 1 << 53, 1 << 60] {
            assert_eq!(read(&format!("{number}.0")), Some(number));
        }
    }

    #[test]
    fn what_is_too_large_to_count_with_is_the_largest() {
        assert_eq!(read("18446744073709551616"), Some(u64::MAX));
        assert_eq!(read("1e300"), Some(u64::MAX));
    }

    #[test]
    fn what_is_no_whole_number_is_refused() {
        for json in [
            "-1", "-1.0", "1.5", "1e-1", "1e400", "null", "true", "[1]", "\"\"", "\"1.5\"",
            "\"-1\"", "\"x\"",
        ] {
            assert_eq!(read(json), None, "{json}");
        }
    }
}
