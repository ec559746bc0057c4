//! Runs `docker` commands. Also removes the Docker objects that remain after a test run was killed.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use crate::support::waiting::eventually;

/// The label on every Docker object that a test creates. Its value is `HOST/PID`.
const LABEL: &str = "causet.test.owner";

const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);

/// True if Docker is installed and its daemon responds.
pub(super) fn is_available() -> bool {
    try_run(&["version", "--format", "{{.Server.Version}}"]).is_ok()
}

pub(crate) fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new("docker");
    command.args(arguments);
    command
}

/// Runs `docker` and returns its trimmed standard output, or a description of the failure.
pub(crate) fn try_run(arguments: &[&str]) -> Result<String, String> {
    let failed = |reason: &str| format!("docker {}: {reason}", arguments.join(" "));
    let output = command(arguments).output();
    let output = output.map_err(|error| failed(&error.to_string()))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    } else {
        let stderr = String::from_utf8_lossy(&output.stderr);
        Err(failed(&format!("{} {}", output.status, stderr.trim())))
    }
}

/// Like [`try_run`], but panics on failure.
#[track_caller]
pub(crate) fn run(arguments: &[&str]) -> String {
    try_run(arguments).unwrap_or_else(|error| panic!("{error}"))
}

/// Returns the last 40 lines of a container's standard output and standard error.
pub(crate) fn logs(container: &str) -> String {
    let output = command(&["logs", "--tail=40", container]).output();
    output.map_or_else(
        |error| error.to_string(),
        |output| String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    )
}

/// Checks that `docker inspect --format` prints `expected`. The error includes the container's log.
pub(crate) fn check(container: &str, format: &str, expected: &str) -> Result<(), String> {
    let found = try_run(&["inspect", "--format", format, container])?;
    let error = || format!("{format} is {found}\n{}", logs(container));
    (found == expected).ok_or_else(error)
}

/// Returns the host address at which the container's port 8090 is published.
pub(crate) fn published(container: &str) -> SocketAddr {
    run(&["port", container, "8090/tcp"]).parse().unwrap()
}

/// Returns the `--env` flags for these variables. Of two with one name, Docker takes the later.
pub(crate) fn env_flags(variables: &[(&str, &str)]) -> Vec<String> {
    let flag = |(name, value): &(&str, &str)| format!("--env={name}={value}");
    variables.iter().map(flag).collect()
}

/// Returns a name for a test's Docker objects. The name is unique among concurrent test runs.
pub(crate) fn unique_name(test: &str) -> String {
    format!("causet-test-{test}-{}", std::process::id())
}

/// Returns the `--label` argument that marks an object as owned by this process.
pub(crate) fn label() -> String {
    format!("{LABEL}={}/{}", hostname(), std::process::id())
}

/// Creates a network on a free subnet `10.231.N.0/24` and returns `N`.
pub(crate) fn create_network(name: &str) -> u8 {
    let first = u8::try_from(std::process::id() % 256).unwrap();
    for subnet in (0..=255).map(|offset: u8| first.wrapping_add(offset)) {
        let range = format!("--subnet=10.231.{subnet}.0/24");
        match try_run(&["network", "create", "--label", &label(), &range, name]) {
            Ok(_) => return subnet,
            Err(error) if error.contains("overlaps") => {}
            Err(error) => panic!("{error}"),
        }
    }
    panic!("no free subnet in 10.231.0.0/16");
}

/// Removes a container, if it exists, with its anonymous volumes.
///
/// Containers must leave a network one at a time. Docker 20.10 can miscount the endpoints of those
/// that leave at once, and then refuses to remove the network until the daemon restarts.
pub(crate) fn remove(container: &str) {
    let _ = try_run(&["rm", "--force", "--volumes", container]);
}

/// Removes a network whose containers have been removed. A failure fails the test.
pub(crate) fn remove_network(name: &str) {
    let remove = || try_run(&["network", "rm", name]);
    if thread::panicking() {
        let _ = remove();
    } else {
        eventually(REMOVAL_TIMEOUT, "the network is removed", remove);
    }
}

fn hostname() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname");
    name.map_or_else(|_| "unknown".to_owned(), |name| name.trim().to_owned())
}

/// Removes the Docker objects of test processes that ran on this host and no longer exist. Such
/// objects remain only if a test run was killed.
pub(super) fn sweep() {
    remove_orphans(&["ps", "--all"], &["rm", "--force", "--volumes"], "{{.ID}}");
    remove_orphans(&["network", "ls"], &["network", "rm"], "{{.ID}}");
    remove_orphans(&["volume", "ls"], &["volume", "rm"], "{{.Name}}");
}

fn remove_orphans(list: &[&str], remove: &[&str], id: &str) {
    let filter = format!("label={LABEL}");
    let format = format!("{id} {{{{.Label \"{LABEL}\"}}}}");
    let listed = run(&[list, &["--filter", &filter, "--format", &format]].concat());
    for (id, owner) in listed.lines().filter_map(|line| line.split_once(' ')) {
        if has_exited(owner) {
            // A concurrent test run may have removed the object first.
            let _ = try_run(&[remove, &[id]].concat());
        }
    }
}

fn has_exited(owner: &str) -> bool {
    let owner = owner.split_once('/');
    owner.is_some_and(|(host, pid)| host == hostname() && !Path::new("/proc").join(pid).exists())
}
