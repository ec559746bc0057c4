//! The control for crashes: a Redis master and its replica on disk, a sentinel, and a balancer.

use std::convert::identity;
use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use super::connect;
use crate::rigs::haproxy::Haproxy;
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::{Process, TIMEOUT, ports, until};

const BALANCER: &str = r"
listen redis
    timeout connect 2s
    timeout check 2s
    timeout client 1h
    timeout server 1h
    option tcp-check
    tcp-check send INFO\ replication\r\n
    tcp-check expect string role:master
    default-server check inter 250ms fall 2 rise 1 on-marked-down shutdown-sessions
";
const ON_DISK: &str = "appendonly yes\nrepl-diskless-sync-delay 0\n";

struct Server {
    address: SocketAddr,
    process: Option<Process>,
    dir: TempDir,
}

impl Server {
    fn new() -> Self {
        Self {
            address: ports::loopback(ports::take()),
            process: None,
            dir: temp_dir(),
        }
    }

    fn start(&mut self, settings: &str, flags: &[&str]) {
        let file = path_in(&self.dir, "redis.conf");
        let port = self.address.port();
        fs::write(&file, format!("bind 127.0.0.1\nport {port}\n{settings}")).unwrap();
        let mut command = Command::new("redis-server");
        command.arg(file).args(flags).current_dir(self.dir.path());
        self.process = Some(Process::spawn(command));
    }

    fn await_reply(&self, command: &str, part: &str) {
        let words: Vec<_> = command.split(' ').collect();
        until(4 * TIMEOUT, part, || {
            let reply = connect(self.address).try_call(&words);
            reply.is_ok_and(|it| it.to_string().contains(part))
        });
    }
}

pub(super) struct RedisWithSentinel {
    /// Leads to the master.
    pub(super) address: SocketAddr,
    master: Server,
    replica: Server,
    sentinel: Server,
    _balancer: Haproxy,
}

impl RedisWithSentinel {
    pub(super) fn start() -> Self {
        let address = ports::loopback(ports::take());
        let [mut master, replica, mut sentinel] = [(); 3].map(|()| Server::new());
        master.start(ON_DISK, &[]);
        master.await_reply("ROLE", "master");
        let settings = format!(
            "sentinel monitor east 127.0.0.1 {} 1\n\
             sentinel down-after-milliseconds east 2000\n\
             sentinel failover-timeout east 5000\n",
            master.address.port()
        );
        sentinel.start(&settings, &["--sentinel"]);
        let recipe = format!(
            "{BALANCER}bind {address}\nserver first {}\nserver second {}\n",
            master.address, replica.address
        );
        let mut redis = Self {
            address,
            master,
            replica,
            sentinel,
            _balancer: Haproxy::spawn(&recipe, identity),
        };
        redis.start_replica();
        redis
    }

    /// Kills the master, and restarts it as a replica after the failover.
    pub(super) fn crash_master(&mut self) {
        self.master.process = None;
        std::mem::swap(&mut self.master, &mut self.replica);
        let port = format!(" port {} ", self.master.address.port());
        self.sentinel.await_reply("SENTINEL MASTER east", &port);
        self.start_replica();
    }

    fn start_replica(&mut self) {
        let port = self.master.address.port();
        self.replica
            .start(&format!("{ON_DISK}replicaof 127.0.0.1 {port}\n"), &[]);
        self.sentinel
            .await_reply("SENTINEL REPLICAS east", "master-link-status ok");
    }
}
