//! Single containers of the image: what `docker run` gives without a cluster, and the health of it.

use std::time::Duration;

use serde_json::{Value, json};

use crate::service::ask;
use crate::time::{now, within};
use crate::{docker, image};

/// Several intervals of any sensible HEALTHCHECK.
const HEALTHY: Duration = Duration::from_secs(60);

/// A container, removed when it is dropped.
struct Container(String);

impl Container {
    /// Runs the image with these options and arguments; `None`, with the reason printed, where there is no Docker.
    fn run(test: &str, options: &[&str], arguments: &[&str]) -> Option<Self> {
        let image = image::name()?;
        let name = format!("causet-test-{test}-{}", std::process::id());
        let label = docker::label();
        let run = ["run", "--detach", "--name", &name, "--label", &label];
        docker::must(&[&run, options, &[image], arguments].concat());
        Some(Self(name))
    }

    fn is(&self, what: &str, expected: &str) -> Result<(), String> {
        let found = docker::run(&["inspect", "--format", what, &self.0])?;
        let complaint = || format!("{what} is {found}\n{}", docker::logs(&self.0));
        (found == expected).then_some(()).ok_or_else(complaint)
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        let _ = docker::run(&["rm", "--force", "--volumes", &self.0]);
    }
}

#[test]
fn without_settings_one_replica_answers_at_the_published_port_and_lives_in_little_memory() {
    const MEMORY: [&str; 2] = ["--memory=256m", "--memory-swap=256m"];
    let options = [&["--publish", "127.0.0.1::8090"], &MEMORY[..]].concat();
    let Some(container) = Container::run("alone", &options, &[]) else {
        return;
    };
    let address = docker::must(&["port", &container.0, "8090/tcp"]);
    within(now(), HEALTHY, || {
        container.is("{{.State.Health.Status}}", "healthy")
    });

    let body = json!({ "value": "x".repeat(4 << 20), "causal-metadata": null });
    let put = |key: usize| ask(&address, "PUT", &format!("/kvs/{key}"), &body);
    // More than the memory would hold.
    let refused = (0..100).map(put).find(|answer| answer.status != 201);
    let refused = refused.expect("the store is full before the memory is");
    assert_eq!(refused.error(), Some("Store is full"), "{refused:?}");
    let read = ask(&address, "GET", "/kvs/0", &Value::Null);
    assert_eq!(read.status, 200);
    container
        .is("{{.State.OOMKilled}} {{.State.Running}}", "false true")
        .unwrap();
}

#[test]
fn a_disk_that_is_nearly_full_holds_up_new_values_and_costs_nothing() {
    let options = [
        "--publish",
        "127.0.0.1::8090",
        "--read-only",
        "--tmpfs",
        "/disk:size=128m,mode=1777",
    ];
    let arguments = [
        "replica",
        "--alone-at",
        "127.0.0.1:8090",
        "--data-dir",
        "/disk",
    ];
    let Some(container) = Container::run("full", &options, &arguments) else {
        return;
    };
    let address = docker::must(&["port", &container.0, "8090/tcp"]);
    within(now(), HEALTHY, || {
        container.is("{{.State.Health.Status}}", "healthy")
    });
    let body = json!({ "value": "x".repeat(1 << 20), "causal-metadata": null });
    let put = |key: usize| ask(&address, "PUT", &format!("/kvs/{key}"), &body);
    // More than there is room for.
    let refused = (0..200).map(put).find(|answer| answer.status != 201);
    let refused = refused.expect("the disk is full");
    assert_eq!(refused.error(), Some("Store is full"), "{refused:?}");
    let read = ask(&address, "GET", "/kvs/0", &Value::Null);
    assert_eq!(read.status, 200);
    let deleted = ask(&address, "DELETE", "/kvs/0", &Value::Null);
    assert_eq!(deleted.status, 200, "{deleted:?}");
    container.is("{{.State.Running}}", "true").unwrap();
}

#[test]
fn a_directory_that_is_read_only_ends_the_start_with_what_to_do() {
    let options = ["--read-only", "--env", "CAUSET_DATA_DIR=/data"];
    let Some(container) = Container::run("read-only", &options, &[]) else {
        return;
    };
    within(now(), HEALTHY, || {
        container.is("{{.State.Status}} {{.State.ExitCode}}", "exited 1")
    });
    let log = docker::logs(&container.0);
    for words in ["/data: Read-only file system", "may read and write"] {
        assert!(log.contains(words), "{log}");
    }
}

#[test]
fn a_replica_is_healthy_at_whatever_port_it_was_given_also_below_an_init() {
    let arguments = ["replica", "--socket-address", "127.0.0.1:9000"];
    let Some(container) = Container::run("port", &["--init"], &arguments) else {
        return;
    };
    within(now(), HEALTHY, || {
        container.is("{{.State.Health.Status}}", "healthy")
    });
}

/// Each is `127.0.0.1:8090` to itself: one would take the other for its own next life, and end its present one.
#[test]
fn replicas_that_were_given_the_same_address_keep_what_they_have_when_they_meet() {
    let run = |name| Container::run(name, &["--publish", "127.0.0.1::8090"], &[]);
    let (Some(one), Some(other)) = (run("one"), run("other")) else {
        return;
    };
    let write = json!({ "value": 1, "causal-metadata": null });
    let addresses = [&one, &other].map(|container| {
        let address = docker::must(&["port", &container.0, "8090/tcp"]);
        within(now(), HEALTHY, || {
            container.is("{{.State.Health.Status}}", "healthy")
        });
        assert_eq!(ask(&address, "PUT", "/kvs/k", &write).status, 201);
        address
    });
    let ip = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
    let ip = docker::must(&["inspect", "--format", ip, &other.0]);
    let join = json!({ "socket-address": format!("{ip}:8090") });
    assert_eq!(ask(&addresses[0], "PUT", "/view", &join).status, 201);
    within(now(), HEALTHY, || {
        let log = docker::logs(&other.0);
        let why = format!("127.0.0.1:8090 sent it to {ip}:8090, but it reached 127.0.0.1:8090");
        let says_so = log.contains(&why);
        says_so.then_some(()).ok_or(log)
    });
    for (container, address) in [one, other].iter().zip(addresses) {
        assert_eq!(ask(&address, "GET", "/kvs/k", &Value::Null).status, 200);
        let log = docker::logs(&container.0);
        assert!(!log.contains("going on as"), "{log}");
    }
}
