//! Secured replicas with volumes, set up with the same steps as in `compose.secure.yaml`.

use super::{docker, image};

const COMPOSE_FILE: &str = include_str!("../../../compose.secure.yaml");

/// A network, a volume for the credentials, and the containers that use both.
pub(super) struct Project {
    name: String,
    image: &'static str,
    services: &'static [&'static str],
    /// The `N` of the subnet `10.231.N.0/24`.
    pub(super) subnet: u8,
}

/// Returns the variables of the Compose file that follow the line `heading`, as `--env` flags.
/// Those that come from the shell stay unset.
fn variables_below(heading: &str) -> Vec<String> {
    let (_, rest) = COMPOSE_FILE.split_once(heading).unwrap();
    let pairs = rest
        .lines()
        .skip(1)
        .map_while(|line| line.trim().split_once(": "));
    pairs
        .filter(|(_, value)| !value.starts_with("${"))
        .map(|(name, value)| format!("--env={name}={value}"))
        .collect()
}

impl Project {
    pub(super) fn create(test: &str, services: &'static [&'static str]) -> Option<Self> {
        let image = image::acquire()?;
        let name = docker::unique_name(test);
        let subnet = docker::create_network(&name);
        docker::run(&["volume", "create", "--label", &docker::label(), &name]);
        Some(Self {
            name,
            image,
            services,
            subnet,
        })
    }

    pub(super) fn container(&self, service: &str) -> String {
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
    pub(super) fn admin(&self, command: &str) -> String {
        let mut flags = variables_below("    environment:");
        flags.extend([
            "--rm".to_owned(),
            format!("--volume={}:/credentials", self.name),
        ]);
        self.run(&flags, &command.split(' ').collect::<Vec<_>>())
    }

    /// Starts a replica. `overrides` are further flags of `docker run`.
    pub(super) fn start(&self, service: &str, overrides: &[String]) {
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
        flags.extend_from_slice(overrides);
        self.run(&flags, &[]);
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        for service in self.services {
            docker::remove(&self.container(service));
        }
        let _ = docker::try_run(&["volume", "rm", &self.name]);
        docker::remove_network(&self.name);
    }
}
