//! Parses sizes with units, in the notations of `redis.conf` and Kubernetes.
//!
//! In both notations, `k`, `m` and `g` are powers of 1,000. Powers of 1,024 are written `kb`, `mb`
//! and `gb` in Redis, and `Ki`, `Mi` and `Gi` in Kubernetes. Case is ignored, as in Redis, so `m`
//! always means mega, and never milli as in Kubernetes.

/// The forms of a size, as error messages and the help name them.
pub(crate) const SIZE_EXAMPLES: &str = "such as 64kb, 512MiB or 1.5G";

/// The number of decimal places of a size that are parsed. Further digits are worth less than a
/// byte in any unit.
const FRACTION_DIGITS_MAX: usize = 15;

/// Parses a number of bytes with an optional unit. Rounds down to whole bytes, and returns
/// `u64::MAX` if the size overflows.
pub(crate) fn parse_size(text: &str) -> Option<u64> {
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = bytes_of_unit(&text[number.len()..].to_ascii_lowercase())?;
    let number = number.trim_end();
    let (whole, fraction) = match number.split_once('.') {
        // Reject a fraction of bytes, such as `1.5`. The user has probably forgotten the unit, or
        // has used the dot to separate thousands.
        Some(_) if unit == 1 => return None,
        Some(parts) => parts,
        None => (number, "0"),
    };
    let is_digits = |it: &str| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(whole) || !is_digits(fraction) {
        return None;
    }
    let fraction = &fraction[..fraction.len().min(FRACTION_DIGITS_MAX)];
    let scale = 10_u128.pow(fraction.len().try_into().ok()?);
    let whole = u128::from(whole.parse().unwrap_or(u64::MAX));
    let bytes = whole * unit + fraction.parse::<u128>().ok()? * unit / scale;
    Some(bytes.try_into().unwrap_or(u64::MAX))
}

/// Returns the number of bytes in `unit`, such as `kb` or `mib`, which must be in lower case.
fn bytes_of_unit(unit: &str) -> Option<u128> {
    if matches!(unit, "" | "b") {
        return Some(1);
    }
    let (letter, rest) = unit.split_at_checked(1)?;
    let (exponent, _) = (1..).zip(["k", "m", "g", "t"]).find(|it| it.1 == letter)?;
    match rest {
        "" => Some(1_000_u128.pow(exponent)),
        "b" | "i" | "ib" => Some(1_024_u128.pow(exponent)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_have_the_meanings_of_redis_and_kubernetes() {
        for (text, bytes) in [
            ("0", 0),
            ("4096", 4_096),
            ("100b", 100),
            ("1k", 1_000),
            ("64 kb", 64 << 10),
            ("512m", 512_000_000),
            ("512MB", 512 << 20),
            ("512MiB", 512 << 20),
            ("1.5G", 1_500_000_000),
            ("2gb", 2 << 30),
            ("0.5Gi", 1 << 29),
            ("1.0009kb", 1_024),
            ("1Ti", 1 << 40),
            ("99999999999999999999999tb", u64::MAX),
        ] {
            assert_eq!(parse_size(text), Some(bytes), "{text}");
        }
    }

    #[test]
    fn anything_else_is_no_size() {
        for text in [
            "", "gb", "1.5", "1,5gb", "1.gb", "1.2.3gb", "-1gb", "1e9", "2 g b", "2gbit", "50%",
            "2µb",
        ] {
            assert_eq!(parse_size(text), None, "{text}");
        }
    }
}
