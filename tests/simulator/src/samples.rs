//! Reads the nodes' metrics from the Prometheus text format.

/// Returns the name and value of each sample whose value is a non-negative integer.
pub(super) fn parse_samples(text: &str) -> impl Iterator<Item = (&str, u64)> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| {
        let (name, value) = line.rsplit_once(' ')?;
        Some((name, value.parse().ok()?))
    })
}

/// Returns a sample's name without its labels.
pub(super) fn metric_family(name: &str) -> &str {
    name.split('{').next().unwrap_or(name)
}

/// Returns the name under which a counter is summed, or `None` if the sample is not a counter. For
/// example, `causet_repairs_total{peer="…",result="ok"}` becomes `repairs result="ok"`.
pub(super) fn counter_name(name: &str) -> Option<String> {
    let family = metric_family(name);
    let plain = family.strip_circumfix("causet_", "_total")?;
    let labels = name.split(['{', ',', '}']).skip(1);
    let labels = labels.filter(|label| !label.is_empty() && !label.starts_with("peer="));
    let labels: Vec<&str> = labels.collect();
    Some(if labels.is_empty() {
        plain.to_owned()
    } else {
        format!("{plain} {}", labels.join(" "))
    })
}
