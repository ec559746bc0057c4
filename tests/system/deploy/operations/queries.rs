//! Reads the PromQL queries of the alert rules and of the dashboard.

use serde_json::Value;

pub(super) const RULES: &str = include_str!("../../../../deploy/prometheus/alerts.yml");
const DASHBOARD: &str = include_str!("../../../../deploy/grafana/causet.json");

/// An expression, with the text that presents its result.
#[derive(Debug)]
pub(super) struct Query {
    /// The name of the alert or the variable, or the title of the panel.
    pub(super) name: String,
    pub(super) expression: String,
    /// The summary or the legend, which names labels between `{{` and `}}`.
    pub(super) template: String,
}

pub(super) fn of_rules() -> Vec<Query> {
    let parse = |rule: &str| {
        let (name, rest) = rule.split_once("expr:").expect("an expression");
        let (rest, summary) = rest.split_once("summary:").expect("a summary");
        let (rest, _) = rest.split_once("labels: {severity:").expect("a severity");
        Query {
            name: name.trim().to_owned(),
            expression: rest.split("for:").next().unwrap().replace(">-", ""),
            template: summary.replace("$labels.", ""),
        }
    };
    let queries: Vec<Query> = RULES.split("- alert: ").skip(1).map(parse).collect();
    assert!(!queries.is_empty());
    queries
}

/// Returns the queries of all panels and variables.
pub(super) fn of_dashboard() -> Vec<Query> {
    let dashboard: Value = serde_json::from_str(DASHBOARD).expect("the dashboard is JSON");
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut queries = Vec::new();
    for panel in dashboard["panels"].as_array().unwrap() {
        let targets = panel["targets"].as_array();
        assert_eq!(targets.is_none(), panel["type"] == "row", "{panel}");
        queries.extend(targets.into_iter().flatten().map(|target| Query {
            name: text(&panel["title"]),
            expression: text(&target["expr"]),
            template: text(&target["legendFormat"]),
        }));
    }
    for variable in dashboard["templating"]["list"].as_array().unwrap() {
        if let Some(arguments) = text(&variable["query"]).strip_prefix("label_values(") {
            let (selector, label) = arguments.trim_end_matches(')').rsplit_once(',').unwrap();
            queries.push(Query {
                name: text(&variable["name"]),
                expression: selector.to_owned(),
                template: format!("{{{{{label}}}}}"),
            });
        }
    }
    assert!(!queries.is_empty());
    queries
}
