//! Three secured replicas, set up with the same steps as in `compose.secure.yaml`.

use std::time::Duration;

use super::docker;
use super::project::Project;
use crate::support::requests::{get, put};
use crate::support::waiting::eventually;
use crate::support::{Endpoint, Metadata};

const NAMES: [&str; 3] = ["alice", "bob", "carol"];
/// Docker runs the first health check after 5 s.
const HEALTHY_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn a_secured_cluster_is_healthy_and_limits_a_token_to_its_prefix() {
    let Some(project) = Project::create("secured", &NAMES) else {
        return;
    };
    project.admin("credentials /credentials --host alice,bob,carol");
    for service in NAMES {
        project.start(service, &[]);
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
