//! Replicas with host names and volumes, as Compose and orchestrators run them. Their containers
//! are recreated with other IP addresses (contract §1 and §5).

use std::time::Duration;

use serde_json::json;

use super::cluster::await_check;
use super::{docker, image};
use crate::support::python::{RoamingClients, python};
use crate::support::requests::{get, put};
use crate::support::{Metadata, Request, Response, http};

const NAMES: [&str; 3] = ["alice", "bob", "carol"];
/// The deadline for one round of a client, while a container may be restarting.
const ROUND_TIMEOUT: Duration = Duration::from_secs(60);

/// Three replicas, set up like the services of a Compose file. They share a Docker network, and
/// each has its own volume.
struct Services {
    name: String,
    subnet: u8,
    image: &'static str,
}

impl Services {
    fn start(test: &str) -> Option<Self> {
        let image = image::acquire()?;
        let name = docker::unique_name(test);
        let subnet = docker::create_network(&name);
        let services = Self {
            name,
            subnet,
            image,
        };
        for service in NAMES {
            let volume = services.container(service);
            docker::run(&["volume", "create", "--label", &docker::label(), &volume]);
        }
        Some(services)
    }

    /// Returns the name of a service's container, which is also the name of its volume.
    fn container(&self, service: &str) -> String {
        format!("{}-{service}", self.name)
    }

    /// Creates and starts a service's container, as `docker compose up` does. `host` is the last
    /// byte of its IP address.
    fn create(&self, service: &str, host: usize) {
        let container = self.container(service);
        let label = docker::label();
        let ip = format!("10.231.{}.{host}", self.subnet);
        let volume = format!("{container}:/data");
        let address = format!("SOCKET_ADDRESS={service}:8090");
        docker::run(&[
            "run",
            "--detach",
            "--read-only",
            "--name",
            &container,
            "--label",
            &label,
            "--network",
            &self.name,
            "--network-alias",
            service,
            "--ip",
            &ip,
            "--publish",
            "127.0.0.1::8090",
            "--volume",
            &volume,
            "--env",
            &address,
            "--env",
            "VIEW=alice:8090,bob:8090,carol:8090",
            "--env",
            "CAUSET_DATA_DIR=/data",
            self.image,
        ]);
    }

    fn remove(&self, service: &str) {
        docker::run(&["rm", "--force", &self.container(service)]);
    }

    /// Sends a request to the published port. Docker accepts connections there before the replica
    /// does, so an error is normal during a start.
    fn request(&self, service: &str, request: &Request) -> Result<Response, String> {
        let address = docker::published(&self.container(service));
        http::request(address, request).map_err(|error| format!("{service}: {error}"))
    }

    fn check_ready(&self, service: &str) -> Result<(), String> {
        let response = self.request(service, &Request::new("GET", "/ready"))?;
        let ready = response.check_status(200).map(drop);
        ready.map_err(|response| format!("{service}: {response:?}"))
    }

    #[track_caller]
    fn await_ready(&self, services: &[&str]) {
        await_check("the services are ready", || {
            services.iter().try_for_each(|it| self.check_ready(it))
        });
    }

    /// Waits until every service is ready, has a full view, and returns `value` for the key `x`.
    #[track_caller]
    fn await_all(&self, value: &str, metadata: &Metadata) {
        let full_view = json!({ "view": NAMES.map(|name| format!("{name}:8090")) });
        await_check("the services have the value", || {
            NAMES.into_iter().try_for_each(|service| {
                self.check_ready(service)?;
                let view = self.request(service, &Request::new("GET", "/view"))?;
                let read = self.request(service, &get("x", metadata))?;
                if view.json() == full_view && read.status == 200 && read.json()["value"] == value {
                    return Ok(());
                }
                let log = docker::logs(&self.container(service));
                Err(format!("{service}: {view:?} {read:?}\n{log}"))
            })
        });
    }
}

impl Drop for Services {
    fn drop(&mut self) {
        for service in NAMES {
            let name = self.container(service);
            docker::remove(&name);
            let _ = docker::try_run(&["volume", "rm", &name]);
        }
        docker::remove_network(&self.name);
    }
}

#[test]
fn services_that_are_recreated_with_other_ip_addresses_remain_the_same_replicas() {
    let Some(services) = Services::start("volumes") else {
        return;
    };
    for (service, host) in NAMES.into_iter().zip(2..) {
        services.create(service, host);
    }
    let write = |service: &str, value: &str, metadata: &Metadata, status| {
        let request = put("x", &json!(value).to_string(), metadata);
        let written = services.request(service, &request).unwrap();
        written.expect_status(status).metadata()
    };
    services.await_ready(&NAMES);
    let mut metadata = write("alice", "first", &Metadata::none(), 201);
    services.await_all("first", &metadata);

    // Recreate one at a time, while the others keep running.
    for (service, host) in NAMES.into_iter().zip(12..) {
        services.remove(service);
        services.create(service, host);
        services.await_all("first", &metadata);
    }
    metadata = write("bob", "second", &metadata, 200);

    // Recreate all at once: the acknowledged writes must be on the volumes.
    for service in NAMES {
        services.remove(service);
    }
    for (service, host) in NAMES.into_iter().zip([24, 22, 23]) {
        services.create(service, host);
    }
    services.await_all("second", &metadata);
}

#[test]
fn no_client_call_fails_during_a_rolling_restart() {
    let Some(python) = python() else {
        return;
    };
    let Some(services) = Services::start("rolling") else {
        return;
    };
    for (service, host) in NAMES.into_iter().zip(2..) {
        services.create(service, host);
    }
    services.await_ready(&NAMES);
    let nodes = [2, 3, 4].map(|host| format!("10.231.{}.{host}:8090", services.subnet));
    let mut clients = RoamingClients::start(python, &nodes);
    clients.await_rounds(10, ROUND_TIMEOUT);
    for service in NAMES {
        docker::run(&["restart", &services.container(service)]);
        clients.await_rounds(10, ROUND_TIMEOUT);
        services.await_ready(&[service]);
    }
    clients.await_rounds(10, ROUND_TIMEOUT);
}
