//! The image as an operator runs it: its defaults, its user, its health check, and its behaviour
//! under limits of memory and disk space (contract §1 and §5).

use std::net::SocketAddr;

use serde_json::json;

use super::cluster::{A, ContainerCluster, await_check};
use super::{docker, image};
use crate::support::requests::{change_view, put};
use crate::support::{Metadata, Request, Response, http};

const HEALTH: &str = "{{.State.Health.Status}}";
const PUBLISH: &str = "--publish=127.0.0.1::8090";

/// The name of a container. Dropping it removes the container.
struct Container(String);

impl Container {
    /// Runs the image with Docker `options` and program `arguments`. Returns `None` if the test
    /// must be skipped.
    fn run(test: &str, options: &[&str], arguments: &[&str]) -> Option<Self> {
        let image = image::acquire()?;
        let name = docker::unique_name(test);
        let label = docker::label();
        let run = ["run", "--detach", "--name", &name, "--label", &label];
        docker::run(&[&run, options, &[image], arguments].concat());
        Some(Self(name))
    }

    /// Waits until `docker inspect --format` prints `expected`.
    #[track_caller]
    fn await_state(&self, format: &str, expected: &str) {
        await_check(format, || docker::check(&self.0, format, expected));
    }

    /// Waits until the container is healthy, and returns its published address.
    #[track_caller]
    fn await_serving(&self) -> SocketAddr {
        self.await_state(HEALTH, "healthy");
        docker::published(&self.0)
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        docker::remove(&self.0);
    }
}

#[track_caller]
fn send(address: SocketAddr, request: &Request) -> Response {
    http::request(address, request).expect("the replica responds")
}

/// Writes up to `count` values of `size` bytes, and asserts that the first refusal reports a full
/// store.
#[track_caller]
fn fill(address: SocketAddr, count: usize, size: usize) {
    let value = json!("x".repeat(size)).to_string();
    let write = |key: usize| send(address, &put(&key.to_string(), &value, &Metadata::none()));
    let refusal = (0..count).map(write).find(|it| it.status != 201);
    let refusal = refusal.expect("a write is refused");
    assert_eq!(refusal.json()["error"], "Store is full", "{refusal:?}");
}

#[test]
fn the_container_is_healthy_runs_as_an_ordinary_user_and_serves_on_its_published_port() {
    let Some(cluster) = ContainerCluster::start("service") else {
        return;
    };
    let status = docker::run(&["exec", &cluster.container(A), "cat", "/proc/1/status"]);
    let users = status.lines().find_map(|line| line.strip_prefix("Uid:"));
    let users: Vec<&str> = users.expect("a Uid line").split_whitespace().collect();
    assert!(!users.contains(&"0"), "the replica runs as root: {users:?}");

    let write = put("x", r#""by the published port""#, &Metadata::none());
    send(cluster.published(A), &write).expect_status(201);

    await_check("the container is healthy", || {
        docker::check(&cluster.container(A), HEALTH, "healthy")
    });
}

#[test]
fn without_settings_one_replica_serves_and_stays_within_a_small_memory_limit() {
    let options = [PUBLISH, "--memory=256m", "--memory-swap=256m"];
    let Some(container) = Container::run("alone", &options, &[]) else {
        return;
    };
    let address = container.await_serving();
    fill(address, 100, 4 << 20);
    send(address, &Request::new("GET", "/kvs/0")).expect_status(200);
    let state = "{{.State.OOMKilled}} {{.State.Running}}";
    docker::check(&container.0, state, "false true").unwrap();
}

#[test]
fn flags_without_a_command_start_one_replica_that_is_reachable_from_outside() {
    let options = [PUBLISH, "--volume=/data"];
    let Some(container) = Container::run("flags", &options, &["--data-dir", "/data"]) else {
        return;
    };
    let address = container.await_serving();
    let view = send(address, &Request::new("GET", "/view")).json();
    assert_eq!(view, json!({"view": ["127.0.0.1:8090"]}));
    send(address, &put("k", "1", &Metadata::none())).expect_status(201);

    docker::run(&["restart", &container.0]);
    let address = container.await_serving();
    http::await_status(address, "/kvs/k", 200);
}

#[test]
fn commands_help_and_the_flags_of_a_cluster_are_not_taken_for_those_of_a_replica() {
    for (test, arguments, text) in [
        ("version", &["--version"][..], env!("CARGO_PKG_VERSION")),
        ("help", &["--help"], "Usage: causet <COMMAND>"),
        ("command", &["cluster", "--log", "off"], "127.0.0.1:8092"),
        ("nodes", &["--nodes", "2", "--log", "off"], "127.0.0.1:8091"),
    ] {
        let Some(container) = Container::run(test, &[], arguments) else {
            return;
        };
        await_check(text, || {
            let log = docker::run(&["logs", &container.0]);
            log.contains(text).ok_or(log)
        });
    }
}

#[test]
fn the_commands_know_the_public_certificate_authorities() {
    let Some(container) = Container::run("authorities", &[], &[]) else {
        return;
    };
    let bundle = "/etc/ssl/certs/ca-certificates.crt";
    let count = docker::run(&["exec", &container.0, "grep", "-c", "BEGIN CERT", bundle]);
    assert!(count.parse::<u32>().unwrap() > 50, "{count} certificates");
}

/// Existing volumes belong to these IDs, and Kubernetes accepts only a numeric user as non-root.
#[test]
fn the_user_is_numeric_and_owns_the_data_directory() {
    let Some(container) = Container::run("user", &[], &[]) else {
        return;
    };
    docker::check(&container.0, "{{.Config.User}}", "999:999").unwrap();
    let owner = docker::run(&["exec", &container.0, "stat", "--format=%u:%g", "/data"]);
    assert_eq!(owner, "999:999");
}

#[test]
fn a_command_in_the_container_saves_its_session() {
    let Some(container) = Container::run("session", &[], &[]) else {
        return;
    };
    let script = "causet put k v && test -s ~/.local/state/causet/session.json";
    await_check("the session is saved", || {
        docker::try_run(&["exec", &container.0, "sh", "-c", script]).map(drop)
    });
}

#[test]
fn a_nearly_full_disk_refuses_new_values_but_allows_reads_and_deletes() {
    let options = [PUBLISH, "--read-only", "--tmpfs=/disk:size=128m,mode=1777"];
    let arguments = ["replica", "--alone-at=127.0.0.1:8090", "--data-dir=/disk"];
    let Some(container) = Container::run("full", &options, &arguments) else {
        return;
    };
    let address = container.await_serving();
    fill(address, 200, 1 << 20);
    send(address, &Request::new("GET", "/kvs/0")).expect_status(200);
    send(address, &Request::new("DELETE", "/kvs/0")).expect_status(200);
    docker::check(&container.0, "{{.State.Running}}", "true").unwrap();
}

#[test]
fn a_read_only_data_directory_fails_the_start_with_advice() {
    let options = ["--read-only", "--env", "CAUSET_DATA_DIR=/data"];
    let Some(container) = Container::run("read-only", &options, &[]) else {
        return;
    };
    container.await_state("{{.State.Status}} {{.State.ExitCode}}", "exited 1");
    let log = docker::logs(&container.0);
    for words in ["/data: Read-only file system", "may read and write"] {
        assert!(log.contains(words), "{log}");
    }
}

#[test]
fn the_health_check_finds_a_replica_on_any_port_even_under_an_init_process() {
    let arguments = ["replica", "--socket-address", "127.0.0.1:9000"];
    let Some(container) = Container::run("port", &["--init"], &arguments) else {
        return;
    };
    container.await_state(HEALTH, "healthy");
}

/// Both replicas have the address `127.0.0.1:8090`. Each could mistake the other for a restarted
/// copy of itself, and conclude that it has been replaced.
#[test]
fn replicas_with_the_same_address_keep_their_data_when_they_meet() {
    let run = |name| Container::run(name, &[PUBLISH], &[]);
    let Some((first, second)) = run("first").and_then(|it| Some((it, run("second")?))) else {
        return;
    };
    let addresses = [&first, &second].map(|container| {
        let address = container.await_serving();
        send(address, &put("k", "1", &Metadata::none())).expect_status(201);
        address
    });
    let ip = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
    let ip = docker::run(&["inspect", "--format", ip, &second.0]);
    send(addresses[0], &change_view("PUT", &format!("{ip}:8090"))).expect_status(201);
    await_check("the second replica explains its refusal", || {
        let log = docker::logs(&second.0);
        let why = format!("127.0.0.1:8090 sent it to {ip}:8090, but it reached 127.0.0.1:8090");
        log.contains(&why).ok_or(log)
    });
    for (container, address) in [first, second].iter().zip(addresses) {
        send(address, &Request::new("GET", "/kvs/k")).expect_status(200);
        let log = docker::logs(&container.0);
        assert!(!log.contains("rejoining with a new generation"), "{log}");
    }
}
