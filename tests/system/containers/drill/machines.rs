//! The drill's four containers, their balancers, and the network between them.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, thread};

use causet_simulator::site::{CACHE_PREFIX, Machines, Region, Timer};

use super::super::memory::Loader;
use super::super::project::Project;
use super::super::{docker, memory_options};
use super::connections::Https;
use super::faults::Faults;
use super::locks::GLOBAL_PREFIX;
use super::redis::{self, Resp};
use crate::rigs::haproxy::{self, Haproxy};
use crate::support::faulty_disk::{Fault, FaultyDisk};
use crate::support::metrics::Metrics;
use crate::support::waiting::{now, sleep};
use crate::support::{Endpoint, Request, TIMEOUT, http, until};

const SERVICES: [&str; 4] = ["east-1", "east-2", "west-1", "west-2"];
/// No interface has this hardware address, so frames for it vanish without an error.
const NOWHERE: &str = "02:00:00:00:00:01";

pub(super) fn region_of(node: usize) -> Region {
    Region::BOTH[node / 2]
}

/// Returns the flags of `docker run` that give a container's own volume the faults of `disk`.
fn flags_for(disk: &FaultyDisk) -> [String; 3] {
    let path = disk.control_dir();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    [
        format!("--volume={path}:/faults:ro"),
        "--env=LD_PRELOAD=/faults/faulty_disk.so".to_owned(),
        "--env=TEST_FAULTY_DISK=/faults".to_owned(),
    ]
}

pub(super) struct Containers {
    balancers: [(Haproxy, SocketAddr); 2],
    project: Project,
    /// The disks of the east.
    _disk: FaultyDisk,
    ips: [Ipv4Addr; 4],
    endpoints: [Endpoint; 4],
    should_run: [bool; 4],
    pub(super) faults: Arc<Faults>,
    started: Instant,
}

impl Containers {
    pub(super) fn launch(variables: &[(&str, &str)]) -> Option<Self> {
        haproxy::require()?;
        let project = Project::create("drill", &SERVICES)?;
        let disk = FaultyDisk::new()?;
        disk.begin(Fault::SyncIsSlow);
        let ips = [11, 12, 21, 22].map(|host| Ipv4Addr::new(10, 231, project.subnet, host));
        let hosts = ips.map(|ip| ip.to_string()).join(",");
        project.admin(&format!("credentials /credentials --host {hosts}"));
        let grants = ["login", "cache", "rate", "visits", "redis/0/"]
            .map(|it| format!("--read {it} --write {it}"));
        let token = project.admin(&format!(
            "token add site --monitor --script {}",
            grants.join(" ")
        ));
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
                ("CAUSET_REDIS_SITE", &service[..4]),
                // On a busy machine, a stall would be a fault that the drill does not know of.
                ("CAUSET_LINK_BREAK_MS", "2000"),
                ("CAUSET_REDIS_GLOBAL", &format!("redis/0/{GLOBAL_PREFIX}")),
                ("CAUSET_REDIS_GLOBAL_SITE", "east"),
            ]);
            flags.extend(docker::env_flags(variables));
            flags.extend(memory_options());
            if service.starts_with("east") {
                flags.extend(flags_for(&disk));
                flags.extend(docker::env_flags(&[("CAUSET_SYNC", "background")]));
            }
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
            balancers: Region::BOTH
                .map(|it| redis::start_balancer(it, it.nodes().map(|node| ips[node]))),
            project,
            _disk: disk,
            ips,
            endpoints: ips.map(endpoint),
            should_run: [true; 4],
            faults: Arc::default(),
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
        let balancers = self.balancers.each_ref().map(|(_, address)| {
            let mut endpoint = self.endpoints[0].clone();
            endpoint.address = *address;
            endpoint
        });
        Resp::new(balancers, self.faults.clone(), self.started)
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

    /// Waits until a balancer uses exactly these nodes of its region.
    pub(super) fn await_balancer(&self, region: Region, expected: [bool; 2]) {
        let (proxy, _) = &self.balancers[region as usize];
        until(20 * TIMEOUT, "the balancer follows its checks", || {
            ["first", "second"].map(|it| proxy.is_up(it)) == expected
        });
    }

    /// Cuts the node of the east that is not its home off from all peers, and returns it.
    pub(super) fn isolate_node(&self) -> usize {
        let first_is_home = format!(
            r#"causet_redis_home{{home="{}:8090",scope="site"}} 1"#,
            self.ips[0]
        );
        let lone = usize::from(self.metrics(0).contains(&first_is_home));
        self.faults.anywhere.set_faulty(true);
        self.faults.kills(Region::East).set_faulty(true);
        self.set_isolated(lone, true);
        self.await_balancer(Region::East, [lone != 0, lone != 1]);
        self.faults.kills(Region::East).set_faulty(false);
        lone
    }

    pub(super) fn set_isolated(&self, node: usize, is_isolated: bool) {
        for peer in (0..4).filter(|it| *it != node) {
            self.set_blocked(node, [peer], is_isolated);
            self.set_blocked(peer, [node], is_isolated);
        }
    }

    /// Asserts that the east's syncs have been slow.
    pub(super) fn assert_slow_disk(&self) {
        let metrics = Metrics::parse(&self.metrics(0));
        let [seconds, syncs] = ["_sum", "_count"].map(|it| {
            metrics
                .value(&format!(r#"causet_save_seconds{it}{{synced="true"}}"#))
                .unwrap()
        });
        assert!(seconds / syncs > 0.1, "{syncs} syncs in {seconds} s");
    }

    /// Limits what each node sends to the other region, or ends that limit.
    pub(super) fn set_bandwidth(&self, megabits: Option<u32>) {
        for region in Region::BOTH {
            let commands =
                megabits.map_or(vec!["tc qdisc delete dev eth0 root".to_owned()], |rate| {
                    let filter = "tc filter add dev eth0 parent 1: protocol ip u32 match ip dst";
                    let peers = region.other().nodes();
                    let filters =
                        peers.map(|peer| format!("{filter} {} flowid 1:1", self.ips[peer]));
                    let queue = [
                        "tc qdisc add dev eth0 root handle 1: htb".to_owned(),
                        format!("tc class add dev eth0 parent 1: classid 1:1 htb rate {rate}mbit"),
                        // Unlike a plain queue, this one splits the large packets of a virtual
                        // device.
format!("tc qdisc add dev eth0 parent 1:1 tbf rate {rate}mbit burst 10k latency 100ms"
                        ),
                    ];
                    [&queue[..], &filters].concat()
                });
            for node in region.nodes() {
                self.configure_network(node, &commands);
            }
        }
    }

    /// Drops or passes the packets that a node sends to `peers`.
    fn set_blocked<const N: usize>(&self, node: usize, peers: [usize; N], is_blocked: bool) {
        let commands = peers.map(|peer| self.ips[peer]).map(|ip| {
            if is_blocked {
                format!("ip neighbour replace {ip} lladdr {NOWHERE} nud permanent dev eth0")
            } else {
                format!("ip neighbour delete {ip} dev eth0")
            }
        });
        self.configure_network(node, &commands);
    }

    /// Runs commands in the node's own network namespace.
    fn configure_network(&self, node: usize, commands: &[String]) {
        let pid = docker::run(&[
            "inspect",
            "--format",
            "{{.State.Pid}}",
            &self.container(node),
        ]);
        for command in commands {
            let arguments = format!("--target {pid} --net {command}");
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
        self.faults.anywhere.set_faulty(true);
        for region in Region::BOTH {
            for node in region.nodes() {
                self.set_blocked(node, region.other().nodes(), is_cut);
            }
        }
    }

    fn kill(&mut self, node: usize) {
        self.faults.anywhere.set_faulty(true);
        self.faults.kills(region_of(node)).set_faulty(true);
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
        let region = region_of(node);
        let kills = self.faults.kills(region);
        if kills.get() % 2 == 1 {
            // The port listens earlier, and answers `LOADING` if the log takes long to replay.
            until(4 * TIMEOUT, "the node has loaded its data", || {
                self.metrics(node).contains("process_resident_memory_bytes")
            });
            if region.nodes().iter().all(|it| self.should_run[*it]) {
                until(4 * TIMEOUT, "both nodes have a home", || {
                    let has_home = |it: usize| http::status(&self.endpoints[it], "/ready?linked");
                    region.nodes().map(has_home) == [Some(200); 2]
                });
                self.await_balancer(region, [true; 2]);
                kills.set_faulty(false);
            }
        }
    }

    #[expect(
        clippy::unused_async_trait_impl,
        reason = "it blocks, and must do so only once it is awaited"
    )]
    async fn has_caught_up(&self, node: usize) -> bool {
        http::status(&self.endpoints[node], "/ready?caught-up") == Some(200)
    }

    fn metrics(&self, node: usize) -> String {
        let response = http::request(&self.endpoints[node], &Request::new("GET", "/metrics"));
        response.map_or_default(|it| it.text().to_owned())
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
