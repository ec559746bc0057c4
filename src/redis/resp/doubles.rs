//! Reads and prints scores as Redis 7.0 does, which uses C's `strtod` and `%.17g`.

use crate::core::write::score::Score;

const DIGITS: usize = 17;

/// Parses the score of a member. Returns `None` for a number beyond the range of doubles.
pub(crate) fn parse(text: &[u8]) -> Option<Score> {
    let number = number(text)?;
    let mantissa = text.split(|it| b"eEpP".contains(it)).next()?;
    let has_magnitude = mantissa.iter().any(|it| matches!(it, b'1'..=b'9'));
    if has_magnitude && (number.is_infinite() || number == 0.0) {
        return None;
    }
    // Adding 0.0 turns a negative zero into a positive zero.
    (number + 0.0).try_into().ok()
}

/// Parses one end of a range of scores. The text may be empty or begin with blanks.
pub(crate) fn parse_bound(text: &[u8]) -> Option<Score> {
    match text.split(|it| *it == 0).next()? {
        [] => 0.0.try_into().ok(),
        text => number(text.trim_ascii_start())?.try_into().ok(),
    }
}

fn number(text: &[u8]) -> Option<f64> {
    let text = str::from_utf8(text).ok()?;
    text.parse()
        .ok()
        .or_else(|| hexadecimal(&text.to_ascii_lowercase()))
}

fn hexadecimal(text: &str) -> Option<f64> {
    let sign = if text.starts_with('-') { -1.0 } else { 1.0 };
    let text = text
        .strip_prefix(['-', '+'])
        .unwrap_or(text)
        .strip_prefix("0x")?;
    let (mantissa, exponent) = text.split_once('p').unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let mut digits = whole
        .chars()
        .chain(fraction.chars())
        .map(|it| it.to_digit(16).map(f64::from));
    let first = digits.next()??;
    let magnitude = digits.try_fold(first, |sum, digit| Some(16.0 * sum + digit?))?;
    let shift = i32::try_from(4 * fraction.len()).ok()?;
    Some(sign * magnitude * 2_f64.powi(exponent.parse::<i32>().ok()?.saturating_sub(shift)))
}

pub(crate) fn print(score: Score) -> String {
    let number = score.get();
    if number.is_infinite() || number.fract() == 0.0 && number.abs() < 1e15 {
        return number.to_string();
    }
    let scientific = format!("{number:.*e}", DIGITS - 1);
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    let exponent: isize = exponent.parse().unwrap_or(0);
    match (DIGITS - 1)
        .checked_add_signed(-exponent)
        .filter(|_| exponent >= -4)
    {
        Some(0) => format!("{number:.0}"),
        Some(decimals) => without_zeros(&format!("{number:.decimals$}")).to_owned(),
        None => format!("{}e{exponent:+03}", without_zeros(mantissa)),
    }
}

fn without_zeros(decimal: &str) -> &str {
    decimal.trim_end_matches('0').trim_end_matches('.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_score_is_printed_with_17_digits_and_survives_its_stored_form() {
        for (text, printed) in [
            ("-0", "0"),
            ("0.1", "0.10000000000000001"),
            ("1e16", "10000000000000000"),
            ("1e17", "1e+17"),
            ("1e-5", "1.0000000000000001e-05"),
            ("-0x1.8p1", "-3"),
            ("-Infinity", "-inf"),
        ] {
            let score = parse(text.as_bytes()).unwrap();
            assert_eq!(print(score), printed);
            assert_eq!(
                Score::of_field(b"$z:", score.to_value().as_ref()),
                Some(score)
            );
        }
        for text in ["", " 1", "nan", "1e400", "1e-400", "0x"] {
            assert_eq!(parse(text.as_bytes()), None, "{text}");
        }
    }
}
