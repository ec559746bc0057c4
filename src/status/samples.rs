//! Looks up samples in a replica's Prometheus metrics.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::core::id::Address;

const REQUESTS: &str = "causet_http_requests_total{";

/// The body of a `GET /metrics` response, in the Prometheus text format.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Metrics(String);

impl Metrics {
    pub(crate) fn new(text: String) -> Self {
        Self(text)
    }

    /// Returns the metrics without comments, histogram buckets and unused request counters, which
    /// are most of the text and which no diagnosis reads.
    pub(crate) fn condensed(text: &str) -> Self {
        let is_needed = |line: &&str| {
            let is_unused = line.starts_with(REQUESTS) && line.ends_with(" 0\n");
            !(line.starts_with('#') || line.contains("_bucket{") || is_unused)
        };
        Self(text.split_inclusive('\n').filter(is_needed).collect())
    }

    /// Returns the number of clients' requests for keys and lists since the node started.
    pub(crate) fn key_requests(&self) -> Option<u64> {
        let counts = self.0.lines().filter_map(|line| {
            let (labels, count) = line.strip_prefix(REQUESTS)?.rsplit_once("} ")?;
            labels
                .contains("route=\"/kvs")
                .then(|| count.parse::<u64>().ok())?
        });
        (!self.is_empty()).then(|| counts.sum())
    }

    /// True if there are no metrics at all, as for a node that did not respond.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the values of the metric `family` by the address in their `peer` label.
    pub(crate) fn by_peer<T: FromStr>(&self, family: &str) -> BTreeMap<Address, T> {
        self.by_address(family, "peer")
    }

    fn by_address<T: FromStr>(&self, family: &str, label: &str) -> BTreeMap<Address, T> {
        let samples = self.0.lines().filter_map(|line| {
            let series = line.strip_prefix(family)?.strip_prefix('{')?;
            let (labels, value) = series.rsplit_once("} ")?;
            let address = parse_labels(labels)?.get(label)?.parse().ok()?;
            Some((address, value.parse().ok()?))
        });
        samples.collect()
    }

    /// Returns the value of a metric without labels, if it is a non-negative integer.
    pub(crate) fn value(&self, family: &str) -> Option<u64> {
        self.sample(family)
    }

    /// Returns the value of a metric without labels, if it is an integer.
    pub(crate) fn signed_value(&self, family: &str) -> Option<i64> {
        self.sample(family)
    }

    /// Finds the series of the metric `family` that have the value 1, and returns the labels of
    /// each.
    pub(crate) fn series_equal_to_one(
        &self,
        family: &str,
    ) -> impl Iterator<Item = BTreeMap<&str, String>> {
        self.0.lines().filter_map(move |line| {
            let labels = line.strip_prefix(family)?.strip_prefix('{')?;
            parse_labels(labels.strip_suffix("} 1")?)
        })
    }

    /// Returns a label of a metric that has one series, with the value 1.
    pub(super) fn info(&self, family: &str, label: &str) -> Option<String> {
        self.series_equal_to_one(family).next()?.remove(label)
    }

    /// Returns the addresses in the `member` label of the series that are not 0, sorted.
    pub(super) fn members(&self, family: &str) -> Vec<Address> {
        let series = self.by_address::<u64>(family, "member").into_iter();
        series
            .filter_map(|(member, value)| (value > 0).then_some(member))
            .collect()
    }

    fn sample<T: FromStr>(&self, family: &str) -> Option<T> {
        let mut lines = self.0.lines();
        lines.find_map(|line| line.strip_prefix(family)?.strip_prefix(' ')?.parse().ok())
    }

    /// Returns the value of the series `family{label="value"}`. The series must have no other
    /// label.
    pub(crate) fn labelled_value(&self, family: &str, label: &str, value: &str) -> Option<u64> {
        self.value(&format!("{family}{{{label}=\"{value}\"}}"))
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
    fn condensed_metrics_keep_the_requests_for_keys() {
        let text = "# HELP a\na_bucket{le=\"1\"} 7\ncauset_keys 0\n\
                    causet_http_requests_total{route=\"/kvs\",status=\"200\"} 20\n\
                    causet_http_requests_total{route=\"/kvs\",status=\"503\"} 0\n\
                    causet_http_requests_total{route=\"/kvs (list)\"} 3\n\
                    causet_http_requests_total{route=\"forward\"} 400\n";
        let metrics = Metrics::condensed(text);
        assert_eq!(metrics.0.lines().count(), 4);
        assert_eq!(metrics.value("causet_keys"), Some(0));
        assert_eq!(metrics.key_requests(), Some(23));
        assert_eq!(Metrics::default().key_requests(), None);
    }

    #[test]
    fn a_sample_is_found_by_its_whole_name() {
        let text = "# TYPE keys gauge\nkeys_left 1\nkeys 2\nlink{peer=\"a:1\"} 3\n";
        let metrics = Metrics::new(text.to_owned());
        assert_eq!(metrics.value("keys"), Some(2));
        assert_eq!(metrics.value("key"), None);
        assert_eq!(metrics.labelled_value("link", "peer", "a:1"), Some(3));
        assert_eq!(metrics.labelled_value("link", "peer", "a"), None);
    }
}
