//! What a replica counts, as far as it is shown.

use std::collections::BTreeMap;
use std::str::FromStr;

/// The answer to `GET /metrics`.
#[derive(Debug, Default)]
pub(super) struct Metrics(String);

impl Metrics {
    pub(super) fn new(text: String) -> Self {
        Self(text)
    }

    /// A family without labels.
    pub(super) fn of(&self, family: &str) -> Option<u64> {
        self.sample(family)
    }

    /// A family without labels that may be negative.
    pub(super) fn signed(&self, family: &str) -> Option<i64> {
        self.sample(family)
    }

    /// The labels of each of a family's series whose value is 1.
    pub(super) fn raised(&self, family: &str) -> impl Iterator<Item = BTreeMap<&str, String>> {
        self.0.lines().filter_map(move |line| {
            let labels = line.strip_prefix(family)?.strip_prefix('{')?;
            parse_labels(labels.strip_suffix("} 1")?)
        })
    }

    fn sample<T: FromStr>(&self, family: &str) -> Option<T> {
        let mut lines = self.0.lines();
        lines.find_map(|line| line.strip_prefix(family)?.strip_prefix(' ')?.parse().ok())
    }

    /// The one of a family's samples that has this label alone.
    pub(super) fn labelled(&self, family: &str, label: &str, value: &str) -> Option<u64> {
        self.of(&format!("{family}{{{label}=\"{value}\"}}"))
    }
}

/// Parses `a="x",b="y"`, with the escapes of the Prometheus text format.
fn parse_labels(mut text: &str) -> Option<BTreeMap<&str, String>> {
    let mut labels = BTreeMap::new();
    while !text.is_empty() {
        let (name, rest) = text.split_once("=\"")?;
        let (mut chars, mut value) = (rest.chars(), String::new());
        loop {
            value.push(match chars.next()? {
                '"' => break,
                '\\' => chars.next().map(|c| if c == 'n' { '\n' } else { c })?,
                c => c,
            });
        }
        labels.insert(name, value);
        text = chars.as_str().trim_start_matches(',');
    }
    Some(labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_is_found_by_its_whole_name() {
        let text = "# TYPE keys gauge\nkeys_left 1\nkeys 2\nlink{peer=\"a:1\"} 3\n";
        let metrics = Metrics::new(text.to_owned());
        assert_eq!(metrics.of("keys"), Some(2));
        assert_eq!(metrics.of("key"), None);
        assert_eq!(metrics.labelled("link", "peer", "a:1"), Some(3));
        assert_eq!(metrics.labelled("link", "peer", "a"), None);
    }
}
