//! Whole applications at two sites, through a cut and a rolling restart.
//!
//! `scenario.py` starts and checks the applications. It prints each event that it needs, and waits
//! for a line in reply. The same scenario runs against one redis-server as the control. Everything
//! runs in a [`Wan`], so no application can reach a real network.
//!
//! `move.py` takes two of the applications from redis-server to the sites and back. `crashes.py`
//! takes job workers through crashes and freezes, also at Redis with Sentinel. `backlogs.py` gives
//! Laravel and huey thousands of due jobs at once. `one_region.py` runs workers without settings.
//!
//! `scripts/redis-libraries` also runs the ignored tests.

mod backlogs;
mod crashes;
mod forwarder;
mod initialized;
mod sentinel;

use std::convert::identity;
use std::io::{self, BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::Command;

use crate::rigs::haproxy::{self, Haproxy};
use crate::rigs::wan::{Path, Wan};
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::python::web_python;
use crate::support::redis::{self, Client};
use crate::support::{
    Cluster, Process, TIMEOUT, causet, eventually, ports, timeouts, tools, until,
};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/system/applications");
/// The nodes of east and of west.
const SITES: [[usize; 2]; 2] = [[0, 1], [2, 3]];

const LARAVEL_AND_PYTHON: &[&str] = &["laravel", "django", "flask"];
const CASHEWS_AND_RSPAMD: &[&str] = &["cashews", "rspamd"];
const QUEUES: &[&str] = &[
    "celery",
    "rq",
    "arq",
    "dramatiq",
    "bullmq",
    "sidekiq",
    "laravel-phpredis",
    "laravel-predis",
];
const OTHERS: &[&str] = &[
    "symfony-phpredis",
    "symfony-predis",
    "mediawiki",
    "rails",
    "action-cable",
    "gitea",
    "oauth2-proxy",
];

/// Two sites of two nodes, each behind the guide's balancer.
struct Deployment {
    cluster: Cluster,
    addresses: [SocketAddr; 2],
    _balancers: [Haproxy; 2],
    wan: Wan,
    _disks: TempDir,
}

impl Deployment {
    fn start(wan: Wan) -> Self {
        Self::start_with(wan, false, &[])
    }

    fn start_with(wan: Wan, has_disks: bool, further: &[(&str, &str)]) -> Self {
        timeouts::detect_silence();
        let disks = temp_dir();
        let nodes = [(0, "east"), (0, "east"), (1, "west"), (1, "west")].map(|(region, site)| {
            let settings = [("zone", site), ("redis-site", site), ("evict", "redis/1/")];
            let node = wan.redis_node(region).settings(&settings).settings(further);
            if !has_disks {
                return node;
            }
            let directory = path_in(&disks, &node.address().port().to_string());
            node.settings(&[("data-dir", &directory), ("sync", "background")])
        });
        let cluster = Cluster::spawn(nodes.into());
        cluster.await_connected();
        let addresses = SITES.map(|_| ports::loopback(ports::take()));
        let balancers = [0, 1].map(|site| {
            let recipe = haproxy::recipe("balance roundrobin", SITES[site].map(|it| &cluster[it]))
                .replace("127.0.0.1:6379", &addresses[site].to_string());
            Haproxy::spawn(&recipe, identity)
        });
        let deployment = Self {
            cluster,
            addresses,
            _balancers: balancers,
            wan,
            _disks: disks,
        };
        deployment.await_service();
        deployment
    }

    fn await_service(&self) {
        self.cluster.await_connected();
        for (nodes, address) in SITES.into_iter().zip(self.addresses) {
            redis::await_home_among(&self.cluster, &nodes, "site");
            for node in nodes {
                let line = format!("process_id:{}\r\n", self.cluster[node].pid());
                until(TIMEOUT, "the balancer uses the node", || {
                    let info = connect(address).try_call(&["INFO", "server"]);
                    info.is_ok_and(|it| it.to_string().contains(&line))
                });
            }
        }
    }

    fn perform(&mut self, event: &str) {
        // A restart would erase the evidence.
        self.assert_nothing_was_refused();
        match event {
            "converge" => self.cluster.await_convergence(4 * TIMEOUT),
            "cut" => {
                self.wan.partition(0);
                for nodes in SITES {
                    self.cluster.await_views(TIMEOUT, &nodes, &nodes);
                }
            }
            "heal" => {
                self.wan.heal();
                self.await_service();
            }
            "restart-east" => self.restart_home(SITES[0]),
            "restart-west" => self.restart_home(SITES[1]),
            _ => panic!("unknown event: {event}"),
        }
    }

    /// The other node becomes the home, so two calls restart the whole site.
    fn restart_home(&mut self, nodes: [usize; 2]) {
        let home = redis::await_home_among(&self.cluster, &nodes, "site");
        self.cluster[home].stop();
        self.cluster[home].rejoin();
        self.await_service();
    }

    fn assert_nothing_was_refused(&self) {
        for node in self.cluster.iter() {
            let metrics = node.fetch("/metrics");
            let is_refusal = |it: &&str| it.starts_with("causet_redis_refused_timestamp_seconds");
            assert_eq!(metrics.text().lines().find(is_refusal), None);
        }
    }
}

fn connect(address: SocketAddr) -> Client {
    eventually(TIMEOUT, "the server listens", || {
        Client::open(&address.into(), TIMEOUT)
    })
}

/// Returns `None` if the test must be skipped.
fn network() -> Option<Wan> {
    web_python()?;
    haproxy::require()?;
    tools::require_program("redis-server", &["--version"])?;
    tools::require_program("php", &["-r", "require 'Illuminate/autoload.php';"])?;
    Wan::two_regions(Path::round_trip_ms(80))
}

fn run_scenario(
    script: &str,
    arguments: &[&str],
    sites: [SocketAddr; 2],
    mut perform: impl FnMut(&str),
) {
    let dir = temp_dir();
    let (input, mut replies) = io::pipe().unwrap();
    // The servers and their workers end with the scenario, which is their namespace's first process.
    let mut command = Command::new("unshare");
    command
        .args(["--pid", "--mount-proc", "--kill-child"])
        .stdin(input);
    command.arg(web_python().unwrap().get_program());
    command.args(["-B", &format!("{FOLDER}/{script}")]);
    command.arg(dir.path());
    command.args(sites.map(|it| it.port().to_string()));
    command.args(arguments);
    let (scenario, events) = Process::spawn_piped(command);
    for event in BufReader::new(events).lines() {
        perform(&event.unwrap());
        writeln!(replies).unwrap();
    }
    print!("{}", scenario.finish().expect_code(0).stderr);
}

fn check_two_sites(applications: &[&str]) {
    let Some(mut deployment) = network().map(Deployment::start) else {
        return;
    };
    run_scenario("scenario.py", applications, deployment.addresses, |event| {
        deployment.perform(event);
    });
    deployment.assert_nothing_was_refused();
}

/// Returns `None` if the test must be skipped.
fn deploy_for_queues(settings: &[(&str, &str)]) -> Option<Deployment> {
    let settings = [settings, &[("redis-db", "3=queue:east,4=queue:west")]].concat();
    network().map(|it| Deployment::start_with(it, true, &settings))
}

fn check_queues(script: &str, frameworks: &[&str], settings: &[(&str, &str)]) {
    let Some(mut deployment) = deploy_for_queues(settings) else {
        return;
    };
    run_scenario(script, frameworks, deployment.addresses, |event| {
        deployment.perform(event);
    });
    deployment.assert_nothing_was_refused();
}

fn check_one_region(frameworks: &[&str]) {
    let Some(wan) = network() else {
        return;
    };
    let cluster = redis::site_of([(); 2].map(|()| wan.redis_node(0)));
    let addresses = [(); 2].map(|()| ports::loopback(ports::take()));
    let _balancers = [0, 1].map(|node| {
        let recipe = haproxy::recipe("balance roundrobin", [&cluster[0], &cluster[1]])
            .replace("127.0.0.1:6379", &addresses[node].to_string());
        Haproxy::spawn(&recipe, identity)
    });
    for address in addresses {
        until(TIMEOUT, "the balancer uses a node", || {
            connect(address).try_call(&["PING"]).is_ok()
        });
    }
    run_scenario("one_region.py", frameworks, addresses, |_| {});
}

fn check_control(applications: &[&str]) {
    let Some(_wan) = network() else {
        return;
    };
    let address = ports::loopback(ports::take());
    let mut command = Command::new("redis-server");
    command.args(["--bind", "127.0.0.1", "--save", "", "--port"]);
    command.arg(address.port().to_string());
    let _server = Process::spawn(command);
    let mut client = connect(address);
    run_scenario("scenario.py", applications, [address; 2], |event| {
        if event.starts_with("restart") {
            client.run_all(["CLIENT KILL TYPE normal", "CLIENT KILL TYPE pubsub"]);
        }
    });
}

#[test]
fn laravel_django_and_flask_work_at_two_sites() {
    check_two_sites(LARAVEL_AND_PYTHON);
}

#[test]
fn laravel_django_and_flask_work_with_redis() {
    check_control(LARAVEL_AND_PYTHON);
}

#[test]
fn celery_and_laravels_queue_work_at_two_sites() {
    check_queues("scenario.py", &["celery", "laravel-phpredis"], &[]);
}

#[test]
fn celery_works_in_database_0_of_one_region() {
    check_one_region(&["celery"]);
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn rq_and_bullmq_work_in_database_0_of_one_region() {
    check_one_region(&["rq", "bullmq"]);
}

#[test]
fn a_move_from_redis_and_back_loses_no_login_or_logout() {
    let Some(mut deployment) = network().map(Deployment::start) else {
        return;
    };
    let command = causet(&[]);
    let node = deployment.cluster[0].url();
    let arguments = [command.get_program().to_str().unwrap(), node.as_str()];
    run_scenario("move.py", &arguments, deployment.addresses, |event| {
        deployment.perform(event);
    });
    deployment.assert_nothing_was_refused();
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn cashews_and_rspamd_work_at_two_sites() {
    check_two_sites(CASHEWS_AND_RSPAMD);
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn cashews_and_rspamd_work_with_redis() {
    check_control(CASHEWS_AND_RSPAMD);
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn the_others_work_at_two_sites() {
    check_two_sites(OTHERS);
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn the_others_work_with_redis() {
    check_control(OTHERS);
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn job_queues_work_at_two_sites() {
    check_queues("scenario.py", QUEUES, &[]);
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn job_queues_work_at_two_sites_with_shards() {
    check_queues("scenario.py", QUEUES, &[("shard-count", "2")]);
}
