//! The control for crashes: a Redis master and its replica on disk, and a sentinel.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use super::connect;
use super::crashes::System;
use super::forwarder::Forwarder;
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::process::Signal;
use crate::support::{Process, TIMEOUT, ports, until};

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

    fn signal(&self, signal: Signal) {
        self.process.as_ref().unwrap().signal(signal);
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
    /// Leads to the master that the sentinel names, as a Sentinel client would.
    forwarder: Forwarder,
    master: Server,
    replica: Server,
    sentinel: Server,
}

impl RedisWithSentinel {
    pub(super) fn start() -> Self {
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
        let mut redis = Self {
            forwarder: Forwarder::start(master.address),
            master,
            replica,
            sentinel,
        };
        redis.start_replica();
        redis
    }

    /// Waits until the sentinel has promoted the replica, and sends new connections there.
    fn await_failover(&mut self) {
        std::mem::swap(&mut self.master, &mut self.replica);
        let port = format!(" port {} ", self.master.address.port());
        self.sentinel.await_reply("SENTINEL MASTER east", &port);
        self.forwarder.point_at(self.master.address);
    }

    fn start_replica(&mut self) {
        let port = self.master.address.port();
        self.replica
            .start(&format!("{ON_DISK}replicaof 127.0.0.1 {port}\n"), &[]);
        self.await_replica();
    }

    fn await_replica(&self) {
        self.replica
            .await_reply("INFO replication", "master_link_status:up");
        self.sentinel
            .await_reply("SENTINEL REPLICAS east", "master-link-status ok");
    }
}

impl System for RedisWithSentinel {
    fn address(&self) -> SocketAddr {
        self.forwarder.address
    }

    fn crash(&mut self) {
        self.master.process = None;
        self.await_failover();
        self.start_replica();
    }

    fn freeze(&mut self) {
        self.master.signal(Signal::STOP);
        self.await_failover();
        self.forwarder.close_connections();
        self.replica.signal(Signal::CONT);
        // The sentinel would do this too, but only after 8 s.
        let command = format!("REPLICAOF 127.0.0.1 {}", self.master.address.port());
        self.replica.await_reply(&command, "OK");
        self.await_replica();
    }

    fn reconnect_clients(&mut self) {
        self.forwarder.close_connections();
    }
}
