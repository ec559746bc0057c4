//! Parses the Prometheus text format, strictly enough to reject what a scraper would reject.

use std::collections::{BTreeMap, BTreeSet};

use super::Replica;

/// A parsed response of `/metrics`.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    /// The type of each metric family, by name.
    pub(crate) families: BTreeMap<String, String>,
    samples: Vec<Sample>,
}

#[derive(Debug)]
struct Sample {
    name: String,
    labels: String,
    value: f64,
}

impl Metrics {
    /// Parses the text of `/metrics`. Panics at the first malformed line.
    #[track_caller]
    pub(crate) fn parse(text: &str) -> Self {
        let mut metrics = Self::default();
        assert!(text.ends_with('\n'), "the last line has no newline");
        for line in text.lines().filter(|line| !line.is_empty()) {
            match line.strip_prefix("# ") {
                Some(comment) => metrics.comment(comment),
                None => metrics.sample(line),
            }
        }
        metrics
    }

    #[track_caller]
    fn comment(&mut self, comment: &str) {
        let Some(family) = comment.strip_prefix("TYPE ") else {
            return;
        };
        let (name, kind) = family.split_once(' ').expect("a type line");
        let known = ["counter", "gauge", "histogram", "summary", "untyped"];
        assert!(known.contains(&kind), "{comment}");
        let before = self.families.insert(name.to_owned(), kind.to_owned());
        assert_eq!(before, None, "two type lines for {name}");
    }

    #[track_caller]
    fn sample(&mut self, line: &str) {
        let (series, value) = line.rsplit_once(' ').expect("a sample line");
        let (name, labels) = split_series(series);
        let first = |c: char| c.is_ascii_alphabetic() || c == '_';
        let plain = name.chars().all(|c| first(c) || c.is_ascii_digit());
        assert!(plain && name.starts_with(first), "{line}");
        assert!(self.has_type(name), "no type line before {line}");
        self.samples.push(Sample {
            name: name.to_owned(),
            labels: labels.to_owned(),
            value: value.parse().expect("a number"),
        });
    }

    fn has_type(&self, name: &str) -> bool {
        let parts = ["", "_bucket", "_sum", "_count"];
        let mut stems = parts.iter().filter_map(|part| name.strip_suffix(part));
        stems.any(|stem| self.families.contains_key(stem))
    }

    /// Returns the metric family names that contain all of `words`.
    pub(crate) fn families_with(&self, words: &[&str]) -> Vec<&str> {
        let names = self.families.keys().map(String::as_str);
        names
            .filter(|name| words.iter().all(|w| name.contains(w)))
            .collect()
    }

    /// Sums the samples whose name or labels contain each of `words`. A histogram contributes only
    /// its count.
    pub(crate) fn sum(&self, words: &[&str]) -> f64 {
        let counts = |s: &&Sample| !s.name.ends_with("_bucket") && !s.name.ends_with("_sum");
        let matches = |s: &&Sample| {
            let has = |w: &&str| s.name.contains(*w) || s.labels.contains(*w);
            words.iter().all(has)
        };
        let chosen = self.samples.iter().filter(counts).filter(matches);
        chosen.map(|s| s.value).sum()
    }

    /// Returns the gauges whose name contains `word`, each summed over its labels.
    pub(crate) fn gauges(&self, word: &str) -> Vec<(&str, f64)> {
        let gauges = self.families.iter().filter(|(_, kind)| *kind == "gauge");
        let names = gauges.map(|(name, _)| name.as_str());
        let names = names.filter(|name| name.contains(word));
        names.map(|name| (name, self.total(name))).collect()
    }

    /// Returns the value of one series, written as `name` or `name{labels}`.
    pub(crate) fn value(&self, series: &str) -> Option<f64> {
        let (name, labels) = split_series(series);
        let mut samples = self.samples.iter();
        let sample = samples.find(|s| s.name == name && s.labels == labels);
        sample.map(|s| s.value)
    }

    fn total(&self, name: &str) -> f64 {
        let samples = self.samples.iter().filter(|s| s.name == name);
        samples.map(|s| s.value).sum()
    }
}

/// Splits `name{labels}` into its name and its labels.
#[track_caller]
fn split_series(series: &str) -> (&str, &str) {
    match series.split_once('{') {
        Some((name, rest)) => (name, rest.strip_suffix('}').expect("closed labels")),
        None => (series, ""),
    }
}

/// Returns all series of the replica, each written as `name` or `name{labels}`.
pub(crate) fn series(replica: &Replica) -> BTreeSet<String> {
    let metrics = replica.fetch("/metrics").expect_status(200);
    let samples = metrics.text().lines().filter(|line| !line.starts_with('#'));
    let names = samples.filter_map(|line| line.rsplit_once(' '));
    names.map(|(name, _)| name.to_owned()).collect()
}

/// Returns the number of steady links in the text of a replica's metrics.
pub(crate) fn steady_links(text: &str) -> usize {
    let is_steady = |line: &&str| line.starts_with("causet_link_state{") && line.ends_with(" 2");
    text.lines().filter(is_steady).count()
}
