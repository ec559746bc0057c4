//! Numbers, durations and lists as they are written in a sentence.

/// Formats a duration, rounded down, such as `12 s`, `3 min`, `5 h` or `2 days`.
pub(crate) fn format_duration(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Formats a size in binary units, such as `1.5 KiB` or `50 MiB`.
pub(crate) fn format_bytes(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut unit = 0;
    let mut rest = bytes;
    let mut tenths = 0;
    while rest >= 1_024 && unit + 1 < UNITS.len() {
        tenths = rest % 1_024 * 10 / 1_024;
        rest /= 1_024;
        unit += 1;
    }
    if unit == 0 || rest >= 10 {
        format!("{rest} {}", UNITS[unit])
    } else {
        format!("{rest}.{tenths} {}", UNITS[unit])
    }
}

/// Formats a number with its noun: `1 key`, `2 keys`.
pub(crate) fn pluralize(number: u64, noun: &str) -> String {
    let suffix = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{suffix}")
}

/// Joins items as in a sentence: `a`, `a and b`, `a, b and c`.
pub(crate) fn and_list<T: ToString>(parts: impl IntoIterator<Item = T>) -> String {
    let mut parts: Vec<String> = parts.into_iter().map(|part| part.to_string()).collect();
    let Some(last) = parts.pop() else {
        return String::new();
    };
    if parts.is_empty() {
        return last;
    }
    format!("{} and {last}", parts.join(", "))
}

/// Like [`and_list`], but shortens a list of more than four items: `a, b, c and 7 more`.
pub(crate) fn short_list<T: ToString>(parts: impl IntoIterator<Item = T>) -> String {
    const NAMED: usize = 3;
    let mut parts: Vec<String> = parts.into_iter().map(|part| part.to_string()).collect();
    if parts.len() > NAMED + 1 {
        let omitted = parts.split_off(NAMED).len();
        parts.push(format!("{omitted} more"));
    }
    and_list(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_formatted_for_people() {
        for (bytes, expected) in [
            (0, "0 B"),
            (1_023, "1023 B"),
            (1_536, "1.5 KiB"),
            (50 << 20, "50 MiB"),
            (5 << 30, "5.0 GiB"),
        ] {
            assert_eq!(format_bytes(bytes), expected);
        }
    }

    #[test]
    fn durations_and_lists_are_formatted_for_people() {
        for (seconds, expected) in [
            (5, "5 s"),
            (180, "3 min"),
            (7_200, "2 h"),
            (864_000, "10 days"),
        ] {
            assert_eq!(format_duration(seconds), expected);
        }
        assert_eq!(and_list(["a"]), "a");
        assert_eq!(and_list(["a", "b", "c"]), "a, b and c");
    }
}
