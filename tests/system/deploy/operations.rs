//! The files for Prometheus, Grafana, systemd and nginx.

mod nginx;
mod nginx_defaults;
mod promtool;
mod queries;
#[cfg(target_os = "linux")]
mod series;
#[cfg(target_os = "linux")]
mod systemd;

/// Replaces an example value in a file of `deploy/`. Panics if the file no longer has that value,
/// so that no test runs with an example's address or path.
#[track_caller]
fn substitute(text: &str, example: &str, actual: &str) -> String {
    assert!(text.contains(example), "no {example} in\n{text}");
    text.replace(example, actual)
}
