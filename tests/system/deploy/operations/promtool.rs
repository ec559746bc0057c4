//! Prometheus's own checks of the rules, the scrape configuration and the dashboard's queries.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use super::queries::{self, Query, RULES};
use crate::support::files::{path_in, temp_dir};
use crate::support::{Credentials, Process, slots, tools};

const CASES: &str = include_str!("../../../../deploy/prometheus/alerts.test.yml");
const CONFIGURATION: &str = include_str!("../../../../deploy/prometheus/prometheus.yml");

/// The unit tests of the rules keep a core busy for several seconds.
const PROMTOOL_TIMEOUT: Duration = Duration::from_secs(120);

#[track_caller]
fn expect_promtool_accepts(arguments: &[&str]) {
    if let Some(mut promtool) = tools::require_program("promtool", &["--version"]) {
        promtool.args(arguments);
        let promtool = Process::spawn(promtool);
        promtool.finish_within(PROMTOOL_TIMEOUT).expect_code(0);
    }
}

#[test]
fn the_alert_rules_pass_their_unit_tests() {
    slots::HEAVY.take_slot();
    let root = env!("CARGO_MANIFEST_DIR");
    let cases = format!("{root}/deploy/prometheus/alerts.test.yml");
    expect_promtool_accepts(&["test", "rules", &cases]);
}

#[test]
fn every_alert_has_a_case_in_which_it_fires_for_the_ill_cluster_only() {
    for Query { name, .. } in queries::of_rules() {
        let firing =
            format!(r#"[{{labels: '{{alertname="{name}",job="causet-ill"}}', value: 1}}]"#);
        let case = CASES.split("- interval:").find(|it| it.contains(&firing));
        let case = case.unwrap_or_else(|| panic!("no case expects {name}"));
        assert!(case.contains(r#"job="causet-well""#), "{case}");
    }
}

#[test]
fn the_scrape_configuration_is_valid() {
    let files = Credentials::new();
    fs::copy(&files.ca_file, files.path("causet-ca.pem")).unwrap();
    fs::write(files.path("causet-token"), "token").unwrap();
    fs::write(files.path("alerts.yml"), RULES).unwrap();
    fs::write(files.path("prometheus.yml"), CONFIGURATION).unwrap();
    expect_promtool_accepts(&["check", "config", &files.path("prometheus.yml")]);
}

#[test]
fn every_query_of_the_dashboard_is_valid_promql() {
    let as_rule = |(number, query): (usize, &Query)| {
        let expression = query.expression.replace("$__rate_interval", "1m");
        json!({"record": format!("query_{number}"), "expr": expression})
    };
    let queries = queries::of_dashboard();
    let rules: Vec<Value> = queries.iter().enumerate().map(as_rule).collect();
    let dir = temp_dir();
    let file = path_in(&dir, "rules.yml");
    let groups = json!({"groups": [{"name": "dashboard", "rules": rules}]});
    fs::write(&file, groups.to_string()).unwrap();
    expect_promtool_accepts(&["check", "rules", &file]);
}
