//! Reads the totals of each command from the node's metrics, for INFO and the console.

use std::collections::BTreeMap;

use prometheus::IntCounterVec;
use prometheus::core::Collector;
use prometheus::proto::{Metric, MetricFamily};
use serde::Serialize;

use crate::metrics::Metrics;
use crate::redis::resp::error::CommandError;

/// The uses of one command by this node's clients, since the node's start.
#[derive(Debug, Default, Serialize)]
pub(crate) struct CommandTotals {
    /// The number of calls, including those that failed, but not those that were rejected before
    /// they ran.
    pub(crate) calls: u64,
    /// The sum of the times for which clients have waited. Within a pipeline, these times overlap.
    pub(crate) seconds: f64,
    /// Like `seconds`, but in microseconds and without the overlap: a pipeline's time is divided
    /// among its commands.
    pub(crate) microseconds: u64,
    /// The latency histogram: each upper bound in seconds, with the number of calls that took at
    /// most that long.
    pub(crate) buckets: Vec<(f64, u64)>,
    /// The number of error replies by code, not counting those in `expected_errors`.
    pub(crate) errors: BTreeMap<String, u64>,
    /// For each code, the number of expected error replies. These are errors that even a correct
    /// client causes, as when it probes for a feature.
    #[serde(rename = "expected-errors")]
    expected_errors: BTreeMap<String, u64>,
}

impl CommandTotals {
    /// Returns the totals of the commands that have been used, by name.
    pub(crate) fn of_all(metrics: &Metrics) -> BTreeMap<String, Self> {
        let mut all = BTreeMap::<String, Self>::new();
        for family in metrics.redis_command_seconds.collect() {
            for series in family.get_metric() {
                let name = label(series, "command");
                let shares = metrics.redis_command_shares.with_label_values(&[&name]);
                let totals = all.entry(name).or_default();
                totals.microseconds = shares.get();
                let histogram = series.get_histogram();
                totals.calls = histogram.get_sample_count();
                totals.seconds = histogram.get_sample_sum();
                let buckets = histogram.get_bucket().iter();
                totals.buckets = buckets
                    .map(|it| (it.upper_bound(), it.cumulative_count()))
                    .collect();
            }
        }
        for (name, code, count) in error_counts(&metrics.redis_expected_errors) {
            let totals = all.entry(name).or_default();
            totals.expected_errors.insert(code, count);
        }
        for (name, code, count) in error_counts(&metrics.redis_error_replies) {
            let totals = all.entry(name).or_default();
            let count = count.saturating_sub(*totals.expected_errors.get(&code).unwrap_or(&0));
            totals.errors.extend((count > 0).then_some((code, count)));
        }
        all
    }

    /// Iterates over the codes and numbers of all error replies. A code may occur twice.
    pub(crate) fn all_errors(&self) -> impl Iterator<Item = (&String, &u64)> {
        self.errors.iter().chain(&self.expected_errors)
    }

    /// Returns the number of calls that were refused before they could run.
    pub(crate) fn rejected(&self) -> u64 {
        let errors = self.all_errors();
        let rejections = errors.filter(|(code, _)| CommandError::is_rejection(code));
        rejections.map(|(_, count)| count).sum()
    }

    pub(crate) fn failed(&self) -> u64 {
        self.all_errors().map(|(_, count)| count).sum::<u64>() - self.rejected()
    }
}

/// Returns the command, the code and the value of each series.
fn error_counts(counters: &IntCounterVec) -> Vec<(String, String, u64)> {
    let families = counters.collect();
    let series = families.iter().flat_map(MetricFamily::get_metric);
    let counts = series.map(|series| {
        let [name, code] = ["command", "code"].map(|it| label(series, it));
        let count = counters.with_label_values(&[&name, &code]).get();
        (name, code, count)
    });
    counts.collect()
}

fn label(series: &Metric, name: &str) -> String {
    let found = series.get_label().iter().find(|it| it.name() == name);
    found.map_or("", |it| it.value()).to_owned()
}
