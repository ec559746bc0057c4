//! Three secured replicas, set up with the same steps as in `compose.secure.yaml`.

use std::time::Duration;

use super::{docker, image};
use crate::support::requests::{get, put};
use crate::support::waiting::eventually;
use crate::support::{Endpoint, Metadata};

const NAMES: [&str; 3] = ["alice", "bob", "carol"];
const COMPOSE_FILE: &str = include_str!("../../../compose.secure.yaml");
/// Docker runs the first health check after 5 s.
const HEALTHY_TIMEOUT: Duration = Duration::from_secs(30);

/// A network, a volume for the credentials, and the containers that use both.
struct Project {
    name: String,
    image: &'static str,
}

/// Returns the variables of the Compose file that follow the line `heading`, as `--env` flags.
fn variables_below(heading: &str) -> Vec<String> {
    let (_, rest) = COMPOSE_FILE.split_once(heading).unwrap();
    let pairs = rest
        .lines()
        .skip(1)
        .map_while(|line| line.trim().split_once(": "));
    pairs
        .map(|(name, value)| format!("--env={name}={value}"))
        .collect()
}

impl Project {
    fn create() -> Option<Self> {
        let image = image::acquire()?;
        let name = docker::unique_name("secured");
        docker::create_network(&name);
        docker::run(&["volume", "create", "--label", &docker::label(), &name]);
        Some(Self { name, image })
    }

    fn container(&self, service: &str) -> String {
        format!("{}-{service}", self.name)
    }

    #[track_caller]
    fn run(&self, flags: &[String], command: &[&str]) -> String {
        let label = docker::label();
        let mut arguments = vec!["run", "--read-only", "--label", &label];
        arguments.extend(["--network", &self.name]);
        arguments.extend(flags.iter().map(String::as_str));
        docker::run(&[&arguments, &[self.image][..], command].concat())
    }

    /// Runs a command as the service `admin` does, and returns its output.
    #[track_caller]
    fn admin(&self, command: &str) -> String {
        let mut flags = variables_below("    environment:");
        flags.extend([
            "--rm".to_owned(),
            format!("--volume={}:/credentials", self.name),
        ]);
        self.run(&flags, &command.split(' ').collect::<Vec<_>>())
    }

    fn start(&self, service: &str) {
        let mut flags = variables_below("x-settings:");
        flags.extend([
            "--detach".to_owned(),
            "--publish=127.0.0.1::8090".to_owned(),
            "--mount=type=volume,target=/data".to_owned(),
            format!("--volume={}:/credentials:ro", self.name),
            format!("--name={}", self.container(service)),
            format!("--network-alias={service}"),
            format!("--env=SOCKET_ADDRESS={service}:8090"),
        ]);
        self.run(&flags, &[]);
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        for service in NAMES {
            docker::remove(&self.container(service));
        }
        let _ = docker::try_run(&["volume", "rm", &self.name]);
        docker::remove_network(&self.name);
    }
}

#[test]
fn a_secured_cluster_is_healthy_and_limits_a_token_to_its_prefix() {
    let Some(project) = Project::create() else {
        return;
    };
    project.admin("credentials /credentials --host alice,bob,carol");
    for service in NAMES {
        project.start(service);
    }
    let token = project.admin("token add shop --read shop: --write shop:");
    let containers = NAMES.map(|service| project.container(service));
    eventually(HEALTHY_TIMEOUT, "all are healthy", || {
        let is_healthy = |it: &String| docker::check(it, "{{.State.Health.Status}}", "healthy");
        containers.iter().try_for_each(is_healthy)
    });
    assert!(project.admin("view").contains("carol:8090"));

    let authority = docker::run(&["exec", &containers[0], "cat", "/credentials/ca.pem"]);
    let [alice, bob] = [0, 1].map(|index| {
        let endpoint = Endpoint::from(docker::published(&containers[index]));
        endpoint.trusting(&authority).with_token(&token)
    });
    let none = Metadata::none();
    let written = eventually(HEALTHY_TIMEOUT, "the token can write", || {
        alice
            .request(&put("shop:cart", "1", &none))
            .check_status(201)
    });
    eventually(HEALTHY_TIMEOUT, "the write has arrived", || {
        bob.request(&get("shop:cart", &written.metadata()))
            .check_status(200)
    });
    bob.request(&put("bank:account", "1", &none))
        .expect_status(403);
    bob.without_token().fetch("/view").expect_status(401);
    let log = docker::logs(&containers[0]);
    assert!(!log.contains("without full protection"), "{log}");
}
