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
