//! The result of a benchmark run, as a table and as JSON.

use std::fmt::Write;

use serde_json::{Map, Value, json};

use crate::cli::output::{Colours, Table, Tone};
use crate::prose::pluralize;
use crate::terminal::escape;
use crate::tools::admin::Endpoint;
use crate::tools::bench::{Distribution, Latencies, Settings, Statistics, WriteKind};

/// The latency quantiles to report, each as its JSON field name and its fraction of the requests.
const QUANTILES: [(&str, f64); 5] = [
    ("p50", 0.5),
    ("p90", 0.9),
    ("p99", 0.99),
    ("p999", 0.999),
    ("max", 1.0),
];

const COLUMNS: [&str; 8] = [
    "KIND",
    "REQUESTS",
    "PER SECOND",
    "P50",
    "P90",
    "P99",
    "P99.9",
    "MAX",
];

pub(super) fn json(settings: &Settings, statistics: &Statistics) -> String {
    let per_second = statistics.per_second(statistics.requests());
    let result = json!({
        "seconds": statistics.elapsed.as_secs_f64(),
        "requests": statistics.requests(),
        "requests-per-second": (per_second * 10.0).round() / 10.0,
        "succeeded": statistics.succeeded(),
        "refused": statistics.refusals.count(),
        "failed": statistics.failed(),
        "unsent": statistics.unsent,
        "statuses": statistics.statuses,
        "failures": statistics.failures,
        "reads": latencies_json(&statistics.reads),
        "writes": latencies_json(&statistics.writes),
        "refusals": latencies_json(&statistics.refusals),
        "settings": settings_json(settings),
    });
    format!("{result}\n")
}

fn latencies_json(latencies: &Latencies) -> Value {
    let quantile =
        |(name, share): (&str, f64)| (name.to_owned(), latencies.quantile_us(share).into());
    let quantiles: Map<_, _> = QUANTILES.into_iter().map(quantile).collect();
    json!({"requests": latencies.count(), "latency-us": quantiles})
}

fn settings_json(settings: &Settings) -> Value {
    let url = |node: &Endpoint| format!("http{}://{node}", if node.uses_tls() { "s" } else { "" });
    json!({
        "nodes": settings.nodes.iter().map(url).collect::<Vec<_>>(),
        "api": settings.api,
        "connections": settings.connections,
        "duration": settings.duration.as_secs_f64(),
        "warmup": settings.warmup.as_secs_f64(),
        "rate": settings.rate,
        "reads": settings.read_percent,
        "writes": settings.write_kind,
        "members": settings.write_kind.has_members().then_some(settings.members),
        "keys": settings.keys,
        "batch": settings.batch,
        "distribution": settings.distribution,
        "value-bytes": settings.value_bytes,
        "metadata": settings.carries_metadata,
        "prefix": settings.prefix,
        "fill": settings.fills,
        "keep": !settings.cleans_up,
    })
}

pub(super) fn text(settings: &Settings, statistics: &Statistics, colours: Colours) -> String {
    let mut text = format!("{}\n\n", describe(settings));
    if statistics.requests() > statistics.failed() {
        text += &table(statistics).text(colours);
        text.push('\n');
    }
    let requests = statistics.requests();
    let seconds = statistics.elapsed.as_secs_f64();
    let _ = writeln!(
        text,
        "{} in {seconds:.1} s, {:.0} per second: {} succeeded, {} refused, {} failed",
        pluralize(requests, "request"),
        statistics.per_second(requests),
        statistics.succeeded(),
        statistics.refusals.count(),
        statistics.failed(),
    );
    for note in notes(statistics) {
        let _ = writeln!(text, "{}", colours.paint(&escape::line(&note), Tone::Bad));
    }
    text
}

/// Returns two lines of text that describe the benchmark's workload settings.
fn describe(settings: &Settings) -> String {
    let pace = settings.rate.map_or_else(
        || "closed loop".to_owned(),
        |rate| format!("open loop at {} per second", pluralize(rate, "request")),
    );
    let distribution = match settings.distribution {
        Distribution::Uniform => "uniform",
        Distribution::Zipf => "zipf",
    };
    let batch = settings.batch.map_or_else(String::new, |keys| {
        format!(", {} in each request", pluralize(keys as u64, "key"))
    });
    format!(
        "{} to {}, {pace}, {} causal metadata\n\
         {} % reads, {} ({distribution}), {}{batch}",
        pluralize(settings.connections as u64, "connection"),
        pluralize(settings.nodes.len() as u64, "node"),
        if settings.carries_metadata {
            "with"
        } else {
            "without"
        },
        settings.read_percent,
        pluralize(settings.keys as u64, "key"),
        describe_writes(settings),
    )
}

fn describe_writes(settings: &Settings) -> String {
    let bytes = pluralize(settings.value_bytes as u64, "byte");
    let members = |noun| pluralize(settings.members as u64, noun);
    match settings.write_kind {
        WriteKind::Put => format!("values of {bytes}"),
        WriteKind::Increment => "increments".to_owned(),
        WriteKind::Update => format!("updates of objects with {} of {bytes}", members("field")),
        WriteKind::Add => format!("adds to sets of {}", members("member")),
        WriteKind::Touch => format!("touches of values of {bytes}"),
    }
}

fn table(statistics: &Statistics) -> Table {
    let mut table = Table::new(&COLUMNS);
    for (kind, latencies, tone) in [
        ("reads", &statistics.reads, Tone::Plain),
        ("writes", &statistics.writes, Tone::Plain),
        ("refused", &statistics.refusals, Tone::Bad),
    ] {
        let count = latencies.count();
        if count > 0 {
            let per_second = format!("{:.0}", statistics.per_second(count));
            let quantiles = QUANTILES
                .iter()
                .filter_map(|(_, share)| latencies.quantile_us(*share));
            let cells = [kind.to_owned(), count.to_string(), per_second].into_iter();
            let cells = cells.chain(quantiles.map(format_latency));
            table.row(cells.map(|cell| (cell, tone)).collect());
        }
    }
    table
}

/// Returns notes on failed, unsent and 404 requests, which help to interpret the reported figures.
fn notes(statistics: &Statistics) -> Vec<String> {
    let failures = statistics.failures.iter();
    let mut notes: Vec<_> = failures
        .map(|(reason, count)| format!("{count} failed: {reason}"))
        .collect();
    if statistics.unsent > 0 {
        notes.push(format!(
            "{} not sent, because no connection was free: lower --rate, or raise --connections",
            statistics.unsent
        ));
    }
    if let Some(count) = statistics.statuses.get(&404) {
        notes.push(format!(
            "{count} had status 404; a read of an absent key counts as succeeded"
        ));
    }
    notes
}

/// Formats a latency with three digits, rounded down: `87 µs`, `1.25 ms`, `12.5 s`.
fn format_latency(micros: u64) -> String {
    let (thousandths, unit) = match micros {
        0..1_000 => return format!("{micros} µs"),
        1_000..1_000_000 => (micros, "ms"),
        _ => (micros / 1_000, "s"),
    };
    let whole = thousandths / 1_000;
    let fraction = thousandths % 1_000;
    match whole {
        0..10 => format!("{whole}.{:02} {unit}", fraction / 10),
        10..100 => format!("{whole}.{} {unit}", fraction / 100),
        _ => format!("{whole} {unit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_have_three_digits() {
        let texts = [87, 1_059, 12_590, 999_999, 1_000_000, 4_294_000_000].map(format_latency);
        assert_eq!(
            texts,
            ["87 µs", "1.05 ms", "12.5 ms", "999 ms", "1.00 s", "4294 s"]
        );
    }
}
