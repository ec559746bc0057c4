//! Holds the metrics and labels that the rules and the dashboard name against those of real nodes.

use std::collections::{BTreeMap, BTreeSet};

use super::queries::{self, Query};
use crate::support::files::{path_in, temp_dir};
use crate::support::{
    Cluster, Credentials, Replica, ReplicaBuilder, TIMEOUT, eventually, secured_mode,
};
use crate::support::{metrics, redis};

/// Prometheus adds these labels to every series.
const TARGET_LABELS: [&str; 2] = ["job", "instance"];

/// Only a peer of another release causes this series, so the test takes it from its declaration.
const INCOMPATIBLE: (&str, &str) = (
    r#"causet_peer_incompatible{peer="other"}"#,
    r#"("causet_peer_incompatible", &["peer"])"#,
);

/// A series, or a selector. The name of a selector's label ends with `~` if its value is a pattern.
#[derive(Debug)]
struct Series<'a> {
    name: &'a str,
    labels: BTreeMap<String, &'a str>,
}

impl<'a> Series<'a> {
    /// Parses `name` or `name{labels}` at the start of `text`.
    fn parse(text: &'a str) -> Self {
        let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let (name, rest) = text.split_at(end.unwrap_or(text.len()));
        let labels = rest.strip_prefix('{').and_then(|it| it.split_once("\"}"));
        let labels = labels.into_iter().flat_map(|(all, _)| all.split("\","));
        let labels = labels.map(|it| it.split_once('"').expect("a quoted value"));
        let labels = labels.map(|(label, value)| (label.replace('=', ""), value));
        Self {
            name,
            labels: labels.collect(),
        }
    }

    fn has(&self, label: &str, pattern: &str) -> bool {
        let value = self.labels.get(label.trim_end_matches('~'));
        value.is_some_and(|value| match pattern.split_once('.') {
            // The files use wildcards only at the end of a pattern.
            Some((start, _)) if label.ends_with('~') => value.starts_with(start),
            _ => *value == pattern,
        })
    }
}

fn selectors(expression: &str) -> Vec<Series<'_>> {
    let starts = ["causet_", "process_"].map(|prefix| expression.match_indices(prefix));
    let starts = starts.into_iter().flatten();
    starts
        .map(|(at, _)| Series::parse(&expression[at..]))
        .collect()
}

/// Returns the labels that a query groups by, joins on or shows.
fn named_labels(query: &Query) -> BTreeSet<&str> {
    let modifiers = ["by (", "without (", " on (", "ignoring (", "group_left ("];
    let lists = modifiers.map(|it| query.expression.split(it).skip(1));
    let lists = lists.into_iter().flatten();
    let lists = lists.chain(query.template.split("{{").skip(1));
    let lists = lists.filter_map(|rest| rest.split([')', '}']).next());
    lists.flat_map(|it| it.split(',')).map(str::trim).collect()
}

/// Returns the metrics, labels and label values that `query` names but no series has.
fn unknown_names(query: &Query, all: &[Series<'_>]) -> Vec<String> {
    let mut unknown = Vec::new();
    let mut known_labels = BTreeSet::from(TARGET_LABELS);
    for selector in selectors(&query.expression) {
        let family: Vec<_> = all.iter().filter(|it| it.name == selector.name).collect();
        if family.is_empty() {
            unknown.push(selector.name.to_owned());
        }
        let labels = family.iter().flat_map(|it| it.labels.keys());
        known_labels.extend(labels.map(String::as_str));
        for (label, values) in &selector.labels {
            let is_known = |value: &&str| {
                TARGET_LABELS.contains(&label.trim_end_matches('~'))
                    || family.iter().any(|it| it.has(label, value))
            };
            let values = values.split('|').filter(|value| !is_known(value));
            unknown.extend(values.map(|value| format!("{label}={value}")));
        }
    }
    let labels = named_labels(query);
    unknown.extend(labels.difference(&known_labels).map(ToString::to_string));
    unknown
}

#[test]
fn every_metric_and_label_of_the_rules_and_the_dashboard_exists() {
    secured_mode::without_security();
    let dir = temp_dir();
    let credentials = Credentials::new();
    let foreign = Credentials::new();
    let node = |credentials: &Credentials, cluster| {
        let builder = Replica::builder().settings(&credentials.settings());
        builder.settings(&[("cluster-name", cluster)])
    };
    let member = || {
        node(&credentials, "ours").settings(&[("shard-count", "1"), ("forget-after-ms", "2000")])
    };
    let with_disk = member().settings(&[("data-dir", &path_in(&dir, "data"))]);
    let mut cluster = Cluster::spawn(vec![with_disk, member()]);
    cluster.await_ready();
    cluster.await_links(TIMEOUT);

    // Some series exist only with a fault: a member that is down and then away, or a misfit peer.
    let misfits = [node(&credentials, "theirs"), node(&foreign, "ours")];
    let misfits = misfits.map(ReplicaBuilder::spawn);
    for misfit in &misfits {
        let added = cluster[0].change_view("PUT", &misfit.name());
        added.expect_status(201);
    }
    let mut exported = metrics::series(&cluster[0]);
    cluster[1].kill();
    assert!(include_str!("../../../../src/metrics.rs").contains(INCOMPATIBLE.1));
    exported.insert(INCOMPATIBLE.0.to_owned());

    let in_site = redis::node(&[
        ("redis-site", "east"),
        ("redis-global", "redis/2/"),
        ("redis-global-site", "east"),
    ])
    .start();
    redis::Client::of(&in_site).expect_all(&[("PING", "PONG"), ("GET", "-ERR")]);

    let mut queries = queries::of_rules();
    queries.extend(queries::of_dashboard());
    eventually(TIMEOUT, "every name has a series", || {
        exported.extend(metrics::series(&cluster[0]));
        exported.extend(metrics::series(&in_site));
        let all: Vec<_> = exported.iter().map(|it| Series::parse(it)).collect();
        let unknown = queries.iter().map(|it| (&it.name, unknown_names(it, &all)));
        let unknown: Vec<_> = unknown.filter(|(_, names)| !names.is_empty()).collect();
        unknown.is_empty().ok_or(unknown)
    });
}

#[test]
fn a_misspelt_metric_label_or_value_is_noticed() {
    let expression = r#"sum by (kind, knd) (causet_a{job="j",kind=~"x|z",b="1"}) / causet_b"#;
    let query = Query {
        name: String::new(),
        expression: expression.to_owned(),
        template: "{{ instance }} {{peer}}".to_owned(),
    };
    let unknown = unknown_names(&query, &[Series::parse(r#"causet_a{kind="x"}"#)]);
    assert_eq!(unknown, ["b=1", "kind~=z", "causet_b", "knd", "peer"]);
}
