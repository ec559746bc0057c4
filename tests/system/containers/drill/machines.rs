//! The drill's four containers, and the network between them.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use causet_simulator::site::{CACHE_PREFIX, Machines, Region, Timer};

use super::super::memory::Loader;
use super::super::project::Project;
use super::super::{docker, memory_options};
use super::connections::Https;
use super::redis::{self, Resp};
use crate::support::waiting::{now, sleep};
use crate::support::{Endpoint, Request, http};

const SERVICES: [&str; 4] = ["east-1", "east-2", "west-1", "west-2"];
/// No interface has this hardware address, so frames for it vanish without an error.
const NOWHERE: &str = "02:00:00:00:00:01";

pub(super) struct Containers {
    project: Project,
    ips: [Ipv4Addr; 4],
    endpoints: [Endpoint; 4],
    should_run: [bool; 4],
    started: Instant,
}

impl Containers {
    pub(super) fn launch(variables: &[(&str, &str)]) -> Option<Self> {
        let project = Project::create("drill", &SERVICES)?;
        let ips = [11, 12, 21, 22].map(|host| Ipv4Addr::new(10, 231, project.subnet, host));
        let hosts = ips.map(|ip| ip.to_string()).join(",");
        project.admin(&format!("credentials /credentials --host {hosts}"));
        let grants = ["login", "cache", "rate", "visits", "redis/0/"]
            .map(|it| format!("--read {it} --write {it}"));
        let token = project.admin(&format!("token add site --monitor {}", grants.join(" ")));
        let view = ips.map(|ip| format!("{ip}:8090")).join(",");
        for (service, ip) in SERVICES.into_iter().zip(ips) {
            let mut flags = docker::env_flags(&[
                ("SOCKET_ADDRESS", &format!("{ip}:8090")),
                ("VIEW", &view),
                ("CAUSET_ZONE", &service[..4]),
                (
                    "CAUSET_EVICT",
                    &format!("{CACHE_PREFIX},redis/0/{CACHE_PREFIX}"),
                ),
                ("CAUSET_REDIS_PORT", &redis::PORT.to_string()),
            ]);
            flags.extend(docker::env_flags(variables));
            flags.extend(memory_options());
            flags.push("--no-healthcheck".to_owned());
            flags.push(format!("--ip={ip}"));
            project.start(service, &flags);
        }
        let first = project.container(SERVICES[0]);
        let authority = docker::run(&["exec", &first, "cat", "/credentials/ca.pem"]);
        let endpoint = |ip| {
            Endpoint::from(SocketAddr::from((ip, 8090)))
                .trusting(&authority)
                .with_token(&token)
        };
        Some(Self {
            project,
            ips,
            endpoints: ips.map(endpoint),
            should_run: [true; 4],
            started: now(),
        })
    }

    pub(super) fn fill_cache(&self) {
        Loader::at(self.endpoints[0].clone()).fill(&format!("{CACHE_PREFIX}filler"), 20_000, 95);
    }

    pub(super) fn connections(&self) -> Https {
        Https::new(self.endpoints.clone(), self.started)
    }

    pub(super) fn redis_connections(&self) -> Resp {
        Resp::new(self.endpoints.clone(), self.started)
    }

    /// Asserts that no node has ended by itself, or was killed for its memory.
    pub(super) fn assert_alive(&self) {
        for node in (0..4).filter(|node| self.should_run[*node]) {
            let format = "{{.State.Status}}, out of memory: {{.State.OOMKilled}}";
            docker::check(
                &self.container(node),
                format,
                "running, out of memory: false",
            )
            .unwrap();
        }
    }

    fn container(&self, node: usize) -> String {
        self.project.container(SERVICES[node])
    }

    /// Drops or passes the packets that a node sends to a region, in the node's own namespace.
    fn set_blocked(&self, node: usize, region: Region, is_blocked: bool) {
        let pid = docker::run(&[
            "inspect",
            "--format",
            "{{.State.Pid}}",
            &self.container(node),
        ]);
        for ip in region.nodes().map(|peer| self.ips[peer]) {
            let change = if is_blocked {
                format!("replace {ip} lladdr {NOWHERE} nud permanent")
            } else {
                format!("delete {ip}")
            };
            let arguments = format!("--target {pid} --net ip neighbour {change} dev eth0");
            let status = Command::new("nsenter").args(arguments.split(' ')).status();
            assert!(status.unwrap().success(), "nsenter {arguments}");
        }
    }
}

impl Timer for Containers {
    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis().try_into().unwrap()
    }

    async fn sleep_ms(&self, ms: u64) {
        sleep(Duration::from_millis(ms));
    }
}

impl Machines for Containers {
    fn set_cut(&mut self, is_cut: bool) {
        for region in Region::BOTH {
            for node in region.nodes() {
                self.set_blocked(node, region.other(), is_cut);
            }
        }
    }

    fn kill(&mut self, node: usize) {
        // The command fails if the node has ended before.
        docker::run(&["kill", &self.container(node)]);
        self.should_run[node] = false;
    }

    async fn stop(&mut self, node: usize) {
        docker::run(&["kill", "--signal=TERM", &self.container(node)]);
        assert_eq!(docker::run(&["wait", &self.container(node)]), "0");
        self.should_run[node] = false;
    }

    fn start(&mut self, node: usize) {
        docker::run(&["start", &self.container(node)]);
        self.should_run[node] = true;
    }

    async fn has_caught_up(&self, node: usize) -> bool {
        http::status(&self.endpoints[node], "/ready?caught-up") == Some(200)
    }

    fn metrics(&self, node: usize) -> String {
        let response = http::request(&self.endpoints[node], &Request::new("GET", "/metrics"));
        response.map(|it| it.text().to_owned()).unwrap_or_default()
    }
}

impl Drop for Containers {
    fn drop(&mut self) {
        for node in (0..4).filter(|_| thread::panicking()) {
            eprintln!(
                "--- log of {}\n{}",
                SERVICES[node],
                docker::logs(&self.container(node))
            );
        }
    }
}
