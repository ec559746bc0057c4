//! The values of a node's counters and gauges, from which its [`Gauges`](super::gauges::Gauges) are
//! taken. They come from the node's own registry, or else from the Prometheus text format.

use std::collections::BTreeMap;
use std::str::FromStr;

use prometheus::proto::{MetricFamily, MetricType};

use crate::core::collect::CollectTree;

/// A node's metric values: maps each metric's name to its series, one for each set of labels.
#[derive(Debug, Default)]
pub(super) struct Samples<'a>(BTreeMap<&'a str, Vec<Series<'a>>>);

#[derive(Debug)]
pub(super) struct Series<'a> {
    labels: BTreeMap<&'a str, String>,
    value: f64,
}

impl<'a> Samples<'a> {
    pub(super) fn of_registry(families: &'a [MetricFamily]) -> Self {
        let mut samples = Self::default();
        for family in families {
            for metric in family.get_metric() {
                let value = match family.get_field_type() {
                    MetricType::COUNTER => metric.get_counter().get_value(),
                    MetricType::GAUGE => metric.get_gauge().get_value(),
                    _ => continue,
                };
                let labels = metric.get_label().iter();
                let labels = labels.map(|it| (it.name(), it.value().to_owned()));
                samples.add(family.name(), labels.collect(), value);
            }
        }
        samples
    }

    /// Parses the Prometheus text format. Skips comments and other lines that are not samples.
    pub(super) fn of_text(text: &'a str) -> Self {
        let mut samples = Self::default();
        for (name, labels, value) in text.lines().filter_map(parse_line) {
            samples.add(name, labels, value);
        }
        samples
    }

    fn add(&mut self, name: &'a str, labels: BTreeMap<&'a str, String>, value: f64) {
        let series = Series { labels, value };
        self.0.entry(name).or_default().push(series);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn series(&self, name: &str) -> impl Iterator<Item = &Series<'a>> {
        self.0.get(name).into_iter().flatten()
    }

    /// Returns the series of the metric `name` that have a positive value.
    pub(super) fn raised(&self, name: &str) -> impl Iterator<Item = &Series<'a>> {
        self.series(name).filter(|series| series.value > 0.0)
    }

    /// Returns the value of a metric that has one series, if it is an integer that fits.
    pub(super) fn integer<T: FromStr>(&self, name: &str) -> Option<T> {
        self.series(name).next()?.integer()
    }

    /// Returns the sorted values of `label` in the series whose value is not 0.
    pub(super) fn labels<T: FromStr + Ord>(&self, name: &str, label: &str) -> Vec<T> {
        let mut values: Vec<T> = self.raised(name).filter_map(|it| it.label(label)).collect();
        values.sort_unstable();
        values
    }

    /// Returns the series of the metric `name`, keyed by the value of each series' `label`.
    pub(super) fn by_label<T: FromStr + Ord>(
        &self,
        name: &str,
        label: &str,
    ) -> BTreeMap<T, &Series<'a>> {
        let series = self.series(name);
        series
            .filter_map(|it| Some((it.label(label)?, it)))
            .collect_map()
    }
}

impl Series<'_> {
    pub(super) fn label<T: FromStr>(&self, name: &str) -> Option<T> {
        self.labels.get(name)?.parse().ok()
    }

    pub(super) fn value(&self) -> f64 {
        self.value
    }

    /// Returns the value if it is a whole number that fits in `T`. The conversion goes through a
    /// string, because a cast would silently truncate or saturate.
    pub(super) fn integer<T: FromStr>(&self) -> Option<T> {
        self.value.to_string().parse().ok()
    }
}

/// Parses `name{labels} value` or `name value`.
fn parse_line(line: &str) -> Option<(&str, BTreeMap<&str, String>, f64)> {
    let (series, value) = line.rsplit_once(' ').filter(|_| !line.starts_with('#'))?;
    let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
    let labels = parse_labels(labels.strip_suffix('}')?)?;
    Some((name, labels, value.parse().ok()?))
}

/// Parses `a="x",b="y"`, with the escapes of the Prometheus text format.
fn parse_labels(mut text: &str) -> Option<BTreeMap<&str, String>> {
    let mut labels = BTreeMap::new();
    while !text.is_empty() {
        let (name, rest) = text.split_once("=\"")?;
        let mut chars = rest.chars();
        let mut value = String::new();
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
        let samples = Samples::of_text(text);
        assert_eq!(samples.integer("keys"), Some(2));
        assert_eq!(samples.integer::<u64>("key"), None);
        let links = samples.by_label::<String>("link", "peer");
        assert_eq!(links["a:1"].integer(), Some(3));
        assert!(!links.contains_key("a"));
    }
}
