//! A secured cluster on loopback addresses that is set up and changed only by `causet init`,
//! `causet node` and `causet region`, and by the steps that they print. Each node has a root of its
//! own.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use super::files::{TempDir, temp_dir};
use super::process::COMMAND_TIMEOUT;
use super::redis::Client;
use super::{Endpoint, Finished, Process, Signal, TIMEOUT, causet, eventually, ports, run, until};

pub(crate) struct Deployment {
    /// The running nodes by their hosts.
    pub(crate) nodes: BTreeMap<String, Process>,
    port: u16,
    redis_port: u16,
    dir: TempDir,
}

impl Deployment {
    /// Runs `causet init` with `regions`, and starts the nodes.
    pub(crate) fn start(regions: &str) -> Self {
        let mut deployment = Self {
            nodes: BTreeMap::new(),
            port: ports::take(),
            redis_port: ports::take(),
            dir: temp_dir(),
        };
        let flags = regions.replace(' ', " --region ");
        let init = format!(
            "init --redis-port {} --region {flags}",
            deployment.redis_port
        );
        deployment.change(&init, |_, _| {});
        deployment
    }

    /// Runs a command in the directory. `@2` in `arguments` stands for the node at 127.0.0.2.
    pub(crate) fn run(&self, arguments: &str) -> Finished {
        let arguments = (2..=11).rev().fold(arguments.to_owned(), |text, number| {
            text.replace(
                &format!("@{number}"),
                &format!("127.0.0.{number}:{}", self.port),
            )
        });
        let mut command = causet(&arguments.split(' ').collect::<Vec<_>>());
        command.current_dir(self.dir.path());
        run(command)
    }

    /// Runs a command, and follows its steps. `use_balancer` gets the name and the text of each
    /// load balancer's file that a step installs.
    pub(crate) fn change(&mut self, arguments: &str, mut use_balancer: impl FnMut(&str, String)) {
        let steps = self.run(arguments).expect_code(0).stdout;
        let mut machines = Vec::new();
        for line in steps.lines().map(str::trim) {
            if line.contains("Copy the") || line.contains("Stop causet") {
                machines = hosts_in(line);
            }
            match line.split(' ').collect::<Vec<_>>()[..] {
                [_, "Stop", "causet", ..] => machines.iter().for_each(|it| self.stop(it)),
                ["install", .., file, "/etc/haproxy/haproxy.cfg"] => {
                    use_balancer(file, self.read(file));
                }
                [
                    "install",
                    "-o",
                    "root",
                    "-g",
                    "causet",
                    "-m",
                    "640",
                    ref files @ ..,
                    target,
                ] => {
                    for host in &machines {
                        self.install(host, files, target);
                    }
                }
                ["causet", "replica", "--config", file] => {
                    for host in &machines {
                        self.spawn(host, file);
                    }
                }
                ["causet", "status", ..] => self.await_well(line),
                ["causet", "forget", ..] => {
                    self.run(line.trim_start_matches("causet ")).expect_code(0);
                }
                _ => {}
            }
        }
    }

    /// Changes `causet.toml` by hand, and copies it to the nodes.
    pub(crate) fn edit(&self, old: &str, new: &str) {
        let text = self.read("causet.toml");
        assert!(text.contains(old), "{text}");
        fs::write(self.dir.path().join("causet.toml"), text.replace(old, new)).unwrap();
        for host in self.nodes.keys() {
            self.install(host, &["causet.toml"], "/etc/causet/");
        }
    }

    /// Restarts the node at 127.0.0.`number`, which gets the present `causet.toml` while it is
    /// down.
    pub(crate) fn restart_with_file(&mut self, number: u8) {
        let host = format!("127.0.0.{number}");
        self.stop(&host);
        self.install(&host, &["causet.toml"], "/etc/causet/");
        self.spawn(&host, "/etc/causet/causet.toml");
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap()
    }

    /// Returns the way in which the application reaches a node or a balancer at `address`.
    pub(crate) fn endpoint(&self, address: SocketAddr) -> Endpoint {
        let endpoint = Endpoint::from(address).trusting(&self.read("credentials/ca.pem"));
        endpoint.with_token(self.read("app.token").trim())
    }

    /// Connects the application to the node at 127.0.0.`number`.
    pub(crate) fn client(&self, number: u8) -> Client {
        let endpoint = self.endpoint(([127, 0, 0, number], self.redis_port).into());
        Client::open(&endpoint, TIMEOUT).unwrap()
    }

    fn path_at(&self, host: &str, path: &str) -> PathBuf {
        self.dir.path().join(format!("{host}{path}"))
    }

    fn install(&self, host: &str, files: &[&str], target: &str) {
        let reloads = |node: &Process| node.stderr().matches("/causet.toml").count();
        let running = self.nodes.get(host).filter(|_| files == ["causet.toml"]);
        let before = running.map(reloads);
        let target = self.path_at(host, target);
        fs::create_dir_all(&target).unwrap();
        for file in files {
            let name = file.rsplit('/').next().unwrap();
            fs::copy(self.dir.path().join(file), target.join(name)).unwrap();
        }
        until(TIMEOUT, "the node has read its new file", || {
            running.is_none_or(|it| Some(reloads(it)) > before)
        });
    }

    fn spawn(&mut self, host: &str, file: &str) {
        let mut command = causet(&["replica", "--config"]);
        command.arg(self.path_at(host, file));
        command.env("CAUSET_DATA_DIR", self.path_at(host, "/data"));
        command.env("SOCKET_ADDRESS", format!("{host}:{}", self.port));
        self.nodes.insert(host.to_owned(), Process::spawn(command));
    }

    fn stop(&mut self, host: &str) {
        let node = self.nodes.remove(host).unwrap();
        node.signal(Signal::TERM);
        node.finish().expect_code(0);
    }

    /// Waits until the nodes have no differing settings either, which the status warns of.
    fn await_well(&self, line: &str) {
        eventually(4 * COMMAND_TIMEOUT, "the cluster is well", || {
            let status = self.run(line.trim_start_matches("causet "));
            (status.stdout.starts_with("well") && !status.stdout.contains("differ")).ok_or(status)
        });
    }
}

fn hosts_in(line: &str) -> Vec<String> {
    let words = line.split([' ', ',', '(', ')']);
    words
        .filter(|it| it.starts_with("127.0.0."))
        .map(str::to_owned)
        .collect()
}
