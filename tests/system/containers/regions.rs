//! Follows the README of `examples/regions`, in a copy with free ports and the image under test.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::json;

use super::{docker, image};
use crate::support::files::{read_files, temp_dir};
use crate::support::{Process, ports, tools};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const EXAMPLE: &str = "examples/regions";
const PUBLISHED_PORTS: [u16; 6] = [8001, 8002, 8091, 8093, 6391, 6393];
const NODES: [&str; 4] = ["east-1", "east-2", "west-1", "west-2"];
/// The first build of the application's image installs Debian packages.
const RUN_TIMEOUT: Duration = Duration::from_secs(500);

/// Removes a project's objects in place of the README's last step. Compose would remove the
/// containers at once, which [`docker::remove`] warns of.
struct ComposeProject {
    name: String,
}

impl ComposeProject {
    fn list(&self, command: [&str; 2]) -> String {
        let filter = format!("--filter=label=com.docker.compose.project={}", self.name);
        docker::try_run(&[command[0], command[1], "--quiet", &filter]).unwrap_or_default()
    }
}

impl Drop for ComposeProject {
    fn drop(&mut self) {
        for container in self.list(["ps", "--all"]).lines() {
            docker::remove(container);
        }
        for volume in self.list(["volume", "ls"]).lines() {
            let _ = docker::try_run(&["volume", "rm", volume]);
        }
        for network in self.list(["network", "ls"]).lines() {
            docker::remove_network(network);
        }
    }
}

fn compose_command() -> Option<&'static str> {
    if tools::succeeds("docker", &["compose", "version"]) {
        return Some("docker compose");
    }
    tools::require_program("docker-compose", &["version"]).map(|_| "docker-compose")
}

/// Returns a Compose file that selects the image, and labels all objects for [`docker::sweep`].
fn overrides(image: &str) -> String {
    let labelled = json!({"labels": [docker::label()]});
    let mut file = json!({
        "services": {
            "east-app": labelled,
            "east-worker": labelled,
            "west-app": labelled,
            "west-worker": labelled,
            "link": labelled,
        },
        "networks": {"east": labelled, "west": labelled},
    });
    for node in NODES {
        file["services"][node] = json!({"image": image, "labels": [docker::label()]});
        file["volumes"][node] = labelled.clone();
    }
    file.to_string()
}

fn copy_example(target: &Path, compose: &str) {
    fs::create_dir_all(target).unwrap();
    let addresses = PUBLISHED_PORTS.map(|port| (port, ports::loopback(ports::take())));
    for (name, bytes) in read_files(&Path::new(ROOT).join(EXAMPLE)) {
        let mut text = String::from_utf8(bytes).unwrap();
        if name == "README.md" {
            text.truncate(text.find("## Clean up").unwrap());
            // An earlier run may have left an image with another version of the application.
            text = text
                .replace("compose up", "compose build link\ndocker compose up")
                .replace("docker compose", compose);
        }
        if name == "README.md" || name == "compose.yaml" {
            for (port, free) in addresses {
                text = text.replace(&format!("127.0.0.1:{port}"), &free.to_string());
            }
        }
        fs::write(target.join(name), text).unwrap();
    }
}

#[test]
fn a_logout_in_the_cut_holds_in_both_regions_after_the_heal() {
    let Some((compose, image)) = compose_command().zip(image::acquire()) else {
        return;
    };
    let dir = temp_dir();
    let example = dir.path().join(EXAMPLE);
    copy_example(&example, compose);
    fs::write(example.join("compose.override.yaml"), overrides(image)).unwrap();
    let project = ComposeProject {
        name: docker::unique_name("regions"),
    };

    let mut command = Command::new(Path::new(ROOT).join("scripts/readme-check"));
    command.arg(example.join("README.md"));
    command.arg("--directory").arg(dir.path());
    command.env("COMPOSE_PROJECT_NAME", &project.name);
    command.env("COMPOSE_FILE", "compose.yaml:compose.override.yaml");
    command.env("TMPDIR", dir.path());
    let finished = Process::spawn(command).finish_within(RUN_TIMEOUT);
    assert!(finished.expect_code(0).number_before("answers compared") > 0);
}
