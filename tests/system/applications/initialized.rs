//! Four secured nodes, two balancers, Django and Celery, from nothing but the output of `causet
//! init`. Each node and each region's application has a network namespace as its machine.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use super::FOLDER;
use crate::rigs::haproxy::{self, Haproxy};
use crate::rigs::wan::{Path, Wan, ip};
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::python::web_python;
use crate::support::{Endpoint, Finished, Process, Request, causet, eventually, run, until};

const PATIENCE: Duration = Duration::from_secs(120);

/// The machines of one region.
#[derive(Clone, Copy)]
struct Region {
    name: &'static str,
    nodes: [usize; 2],
    application: usize,
}

const EAST: Region = Region {
    name: "east",
    nodes: [0, 1],
    application: 2,
};
const WEST: Region = Region {
    name: "west",
    nodes: [3, 4],
    application: 5,
};

struct Setup {
    /// The directory in which `init` has run.
    dir: TempDir,
    instructions: String,
    wan: Wan,
    jobs: Vec<String>,
}

impl Setup {
    fn new() -> Option<Self> {
        web_python()?;
        haproxy::require()?;
        let pairs = (0..6).flat_map(|one| (0..one).map(move |other| (one, other)));
        let path = |one, other| Path::round_trip_ms(if one / 3 == other / 3 { 0 } else { 40 });
        let paths: Vec<_> = pairs
            .map(|(one, other)| (one, other, path(one, other)))
            .collect();
        let wan = Wan::new(&paths)?;
        let dir = temp_dir();
        let mut init = causet(&["init"]);
        for Region { name, nodes, .. } in [EAST, WEST] {
            init.args([
                "--region",
                &format!("{name}={},{}", ip(nodes[0]), ip(nodes[1])),
            ]);
        }
        init.current_dir(dir.path());
        let instructions = run(init).expect_code(0).stdout;
        Some(Self {
            dir,
            instructions,
            wan,
            jobs: Vec::new(),
        })
    }

    /// Returns the words of the instructions' line that contains `text`.
    fn line(&self, text: &str) -> Vec<&str> {
        let line = self.instructions.lines().find(|it| it.contains(text));
        line.expect(text).split_whitespace().collect()
    }

    /// Starts a node with the files that the instructions give to it, under a root of its own.
    fn start_node(&self, machine: usize) -> Process {
        let root = path_in(&self.dir, &format!("node-{machine}"));
        for line in ["640 causet.toml", "640 credentials/"].map(|it| self.line(it)) {
            let files = line.split(|it| *it == "640").nth(1).unwrap();
            let (target, sources) = files.split_last().unwrap();
            fs::create_dir_all(format!("{root}{target}")).unwrap();
            for source in sources {
                let name = source.rsplit('/').next().unwrap();
                fs::copy(
                    self.dir.path().join(source),
                    format!("{root}{target}{name}"),
                )
                .unwrap();
            }
        }
        let ["causet", "replica", "--config", file] = self.line("causet replica")[..] else {
            panic!("{}", self.instructions);
        };
        let mut command = causet(&["replica", "--config", &format!("{root}{file}")]);
        command.env("CAUSET_DATA_DIR", format!("{root}/data"));
        Process::spawn(self.wan.launch(machine, command))
    }

    fn start_balancer(&self, region: Region) -> Haproxy {
        let file = path_in(&self.dir, &format!("haproxy-{}.cfg", region.name));
        let launch = |command| self.wan.launch(region.application, command);
        Haproxy::spawn(&fs::read_to_string(file).unwrap(), launch)
    }

    /// Starts the application or a worker in `region`, with the job queue of `owner`.
    fn start_python(&self, role: &str, region: Region, owner: Region) -> Process {
        let token = fs::read_to_string(self.dir.path().join("app.token")).unwrap();
        let authority = path_in(&self.dir, "credentials/ca.pem");
        let options = self.line("?ssl_")[0].replace("/etc/causet-client/ca.pem", &authority);
        let jobs = format!("Jobs and workers in {}", owner.name);
        let urls = ["Sessions,", "The cache", &jobs].map(|purpose| {
            let url = *self.line(purpose).last().unwrap();
            url.replace("TOKEN", token.trim()) + &options
        });
        let mut python = Command::new(web_python().unwrap().get_program());
        python
            .args(["-B", &format!("{FOLDER}/initialized.py"), role])
            .args(urls);
        let mut command = self.wan.launch(region.application, python);
        command.current_dir(self.dir.path());
        Process::spawn(command)
    }

    /// Runs the instructions' command that begins with `start`.
    fn follow(&self, start: &str, further: &[&str]) -> Finished {
        let mut command = causet(&self.line(start)[1..]);
        command.args(further).current_dir(self.dir.path());
        run(command)
    }

    fn await_status(&self, holds: impl Fn(&str) -> bool) {
        eventually(PATIENCE, "the status is as expected", || {
            let status = self.follow("causet status", &[]);
            holds(&status.stdout).ok_or(status)
        });
    }

    fn await_well(&self) {
        self.await_status(|it| it.starts_with("well") && !it.contains("warning"));
    }

    /// Waits until the nodes of `region` pass the balancer's check.
    fn await_caught_up(&self, region: Region) {
        for machine in region.nodes {
            eventually(PATIENCE, "the node has caught up", || {
                let health = causet(&["health", "--caught-up", "--port", "8090"]);
                let output = run(self.wan.launch(machine, health));
                (output.code == Some(0)).ok_or(output)
            });
        }
    }

    fn push_jobs(&mut self, region: Region, count: usize) {
        for _ in 0..count {
            let name = format!("{:03}-{}", self.jobs.len(), region.name);
            visit(region, &format!("/push/{name}"), "");
            self.jobs.push(name);
        }
    }

    /// Waits until each job has run exactly once.
    fn await_jobs(&self) {
        eventually(PATIENCE, "each job has run once", || {
            let text = fs::read_to_string(self.dir.path().join("done")).unwrap_or_default();
            let mut done: Vec<_> = text.lines().map(String::from).collect();
            done.sort_unstable();
            assert!(
                done.is_sorted_by(|a, b| a < b),
                "a job has run twice: {text}"
            );
            (done == self.jobs).ok_or(done)
        });
    }
}

fn application(region: Region) -> Endpoint {
    SocketAddr::from((ip(region.application), 8000)).into()
}

#[track_caller]
fn visit(region: Region, path: &str, session: &str) -> String {
    let request = Request::new("GET", path).header("Cookie", &format!("sessionid={session}"));
    let response = application(region).request(&request).expect_status(200);
    response.text().to_owned()
}

#[track_caller]
fn await_user(region: Region, session: &str, user: &str) {
    eventually(PATIENCE, "the session has its user", || {
        let request =
            Request::new("GET", "/user").header("Cookie", &format!("sessionid={session}"));
        let response = application(region).request(&request);
        (response.status == 200 && response.text() == user).ok_or(response)
    });
}

#[test]
fn django_and_celery_work_through_a_cut_a_lost_region_a_take_over_and_the_return() {
    let Some(mut setup) = Setup::new() else {
        return;
    };
    let east_nodes = EAST.nodes.map(|it| setup.start_node(it));
    let west_nodes = WEST.nodes.map(|it| setup.start_node(it));
    setup.await_well();
    let [east_balancer, _west_balancer] = [EAST, WEST].map(|region| {
        setup.await_caught_up(region);
        setup.start_balancer(region)
    });
    let _applications = [EAST, WEST].map(|it| setup.start_python("web", it, it));
    for region in [EAST, WEST] {
        let address = application(region).address;
        eventually(PATIENCE, "Django listens", || {
            std::net::TcpStream::connect(address)
        });
        await_user(region, "unknown-session", "");
    }
    let ann = visit(EAST, "/login/ann", "");
    await_user(WEST, &ann, "ann");
    assert_eq!(
        [visit(EAST, "/cached/a", ""), visit(EAST, "/cached/b", "")],
        ["a", "a"]
    );

    // Both regions have copies of both backlogs when the cut begins.
    setup.push_jobs(EAST, 40);
    setup.push_jobs(WEST, 40);
    setup.await_well();
    let [east_worker, _west_worker] = [EAST, WEST].map(|it| setup.start_python("worker", it, it));
    let done = setup.dir.path().join("done");
    eventually(PATIENCE, "a worker has begun", || done.metadata());
    setup.wan.partition_group(&[0, 1, 2]);
    setup.await_status(|it| it.contains("cannot reach the queues of west"));
    visit(WEST, "/logout", &ann);
    let bob = visit(EAST, "/login/bob", "");
    setup.push_jobs(EAST, 20);
    setup.push_jobs(WEST, 20);
    setup.await_jobs();
    setup.wan.heal();
    setup.await_well();
    await_user(EAST, &ann, "");
    await_user(WEST, &bob, "bob");

    drop(east_worker);
    setup.push_jobs(EAST, 20);
    // Once west has a later write of east, it also has the jobs.
    await_user(WEST, &visit(EAST, "/login/eve", ""), "eve");
    drop(east_nodes);
    eventually(PATIENCE, "west takes over", || {
        let output = setup.follow("causet take-over", &["--yes"]);
        (output.code == Some(0)).ok_or(output)
    });
    await_user(WEST, &bob, "bob");
    let draining_worker = setup.start_python("worker", WEST, EAST);
    setup.await_jobs();
    drop(draining_worker);

    let east_nodes = EAST.nodes.map(|it| setup.start_node(it));
    setup.await_well();
    setup.await_caught_up(EAST);
    until(PATIENCE, "the balancer uses both nodes", || {
        east_balancer.is_up("node1") && east_balancer.is_up("node2")
    });
    await_user(EAST, &bob, "bob");
    let _east_worker = setup.start_python("worker", EAST, EAST);
    setup.push_jobs(EAST, 20);
    setup.await_jobs();
    for node in east_nodes.iter().chain(&west_nodes) {
        let log = node.stderr();
        assert!(
            !log.contains("does not need") && !log.contains("protection"),
            "{log}"
        );
    }
}

/// The name of a stopped container or pod leaves the DNS, and no name resolves without a network.
#[test]
fn a_load_balancer_can_start_while_the_name_of_a_node_is_unknown() {
    let Some(()) = haproxy::require() else {
        return;
    };
    let dir = temp_dir();
    let mut init = causet(&["init", "--region", "east=a.invalid,b.invalid"]);
    init.current_dir(dir.path());
    run(init).expect_code(0);
    let mut check = Command::new("unshare");
    check.args(["--map-root-user", "--net", "haproxy", "-c", "-f"]);
    check.arg(path_in(&dir, "haproxy-east.cfg"));
    run(check).expect_code(0);
}
