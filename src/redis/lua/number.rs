//! Numbers as in Lua 5.1, where every number is a double.

use mlua::Value;

/// An upper bound on the length of a formatted number.
pub(super) const TEXT_MAX_BYTES: usize = 32;

/// Formats as C's `%.{digits}g` does.
pub(super) fn format(number: f64, digits: u8) -> String {
    if number.is_nan() {
        return if number.is_sign_negative() {
            "-nan"
        } else {
            "nan"
        }
        .to_owned();
    }
    let precision = usize::from(digits - 1);
    let scientific = format!("{number:.precision$e}");
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return scientific;
    };
    let exponent: isize = exponent.parse().unwrap_or_default();
    match precision.checked_add_signed(-exponent) {
        Some(decimals) if exponent >= -4 => trim_zeros(&format!("{number:.decimals$}")).to_owned(),
        _ => format!("{}e{exponent:+03}", trim_zeros(mantissa)),
    }
}

fn trim_zeros(text: &str) -> &str {
    if text.contains('.') {
        text.trim_end_matches('0').trim_end_matches('.')
    } else {
        text
    }
}

/// Converts `number` to an integer by dropping its fraction. As in Redis on x86-64, a number out of
/// range gives `i64::MIN`.
#[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
pub(super) fn truncate(number: f64) -> i64 {
    if number.abs() < 2_f64.powi(63) {
        number as i64
    } else {
        i64::MIN
    }
}

#[expect(clippy::cast_precision_loss, reason = "Lua 5.1 loses the same digits")]
pub(super) fn from_value(value: &Value) -> Option<f64> {
    match *value {
        Value::Integer(integer) => Some(integer as f64),
        Value::Number(float) => Some(float),
        _ => None,
    }
}

/// Parses a number. A whole number becomes an integer, which Lua 5.4 prints without `.0`.
pub(super) fn parse(text: &[u8]) -> Option<Value> {
    let number: f64 = str::from_utf8(text).ok()?.parse().ok()?;
    Some(if number.fract() == 0.0 && number.abs() < 2_f64.powi(53) {
        Value::Integer(truncate(number))
    } else {
        Value::Number(number)
    })
}
