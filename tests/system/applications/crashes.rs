//! Job workers without a supervisor, through crashes and freezes. `crashes.py` has the scenario.
//!
//! The workers are connected to the node of east that is not the home. Each fault makes that node
//! the home, so the workers then reconnect to the other one, while they are idle. The control's
//! workers get the same additional reconnection.

use std::net::SocketAddr;
use std::thread;

use super::forwarder::Forwarder;
use super::sentinel::RedisWithSentinel;
use super::{Deployment, QUEUES, SITES, deploy_for_queues, network, run_scenario};
use crate::support::redis;

const EAST: [usize; 2] = SITES[0];

/// Servers with a failover. Each fault lasts until the failover, and returns once all are healthy.
pub(super) trait System {
    /// Returns the address for the clients.
    fn address(&self) -> SocketAddr;
    /// Kills the home or master, and restarts it.
    fn crash(&mut self);
    /// Suspends the home or master, and resumes it.
    fn freeze(&mut self);
    /// Closes the clients' connections. New ones go to the master, or to the node beside the home.
    fn reconnect_clients(&mut self);
}

struct Causet {
    deployment: Deployment,
    forwarder: Forwarder,
    clients_node: usize,
}

impl Causet {
    fn start() -> Option<Self> {
        let deployment = deploy_for_queues(&[])?;
        let [_, clients_node] = home_and_other(&deployment);
        let address = redis::endpoint(&deployment.cluster[clients_node]).address;
        Some(Self {
            deployment,
            forwarder: Forwarder::start(address),
            clients_node,
        })
    }

    /// Returns the home. If a busy machine has moved it to the clients' node, the clients move too.
    fn next_victim(&mut self) -> usize {
        loop {
            let [home, _] = home_and_other(&self.deployment);
            if home != self.clients_node {
                return home;
            }
            self.reconnect_clients();
        }
    }

    fn await_failover(&self) {
        redis::await_home_among(&self.deployment.cluster, &[self.clients_node], "site");
    }
}

impl System for Causet {
    fn address(&self) -> SocketAddr {
        self.forwarder.address
    }

    fn crash(&mut self) {
        let home = self.next_victim();
        self.deployment.cluster[home].kill();
        self.await_failover();
        self.deployment.cluster[home].rejoin();
        self.deployment.await_service();
    }

    fn freeze(&mut self) {
        let home = self.next_victim();
        self.deployment.cluster[home].freeze();
        self.await_failover();
        self.deployment.cluster[home].thaw();
        self.deployment.await_service();
    }

    fn reconnect_clients(&mut self) {
        [_, self.clients_node] = home_and_other(&self.deployment);
        let node = &self.deployment.cluster[self.clients_node];
        self.forwarder.point_at(redis::endpoint(node).address);
        self.forwarder.close_connections();
    }
}

fn home_and_other(deployment: &Deployment) -> [usize; 2] {
    let home = redis::await_home_among(&deployment.cluster, &EAST, "site");
    [home, EAST.into_iter().find(|it| *it != home).unwrap()]
}

/// Returns the outcome of each of the [`QUEUES`], which starts with "survived" if its worker did.
fn run_workers(mut system: impl System) -> Vec<String> {
    let mut outcomes = Vec::new();
    let addresses = [system.address(); 2];
    run_scenario("crashes.py", QUEUES, addresses, |event| match event {
        "crash" => system.crash(),
        "freeze" => system.freeze(),
        "reconnection" => system.reconnect_clients(),
        _ => outcomes.push(event.strip_prefix("outcome ").unwrap().to_owned()),
    });
    assert_eq!(outcomes.len(), QUEUES.len());
    outcomes
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn workers_that_outlive_failovers_of_redis_with_sentinel_outlive_those_of_their_home() {
    // Each thread enters a network of its own.
    let (at_causet, at_redis) = thread::scope(|scope| {
        let control = scope.spawn(|| {
            let _wan = network()?;
            Some(run_workers(RedisWithSentinel::start()))
        });
        (Causet::start().map(run_workers), control.join().unwrap())
    });
    let (Some(at_causet), Some(at_redis)) = (at_causet, at_redis) else {
        return;
    };
    let survived = |outcome: &String| outcome.starts_with("survived");
    let mut failed_only_at_causet = Vec::new();
    for ((framework, causet), redis) in QUEUES.iter().zip(&at_causet).zip(&at_redis) {
        println!("{framework}\n  causet:   {causet}\n  Sentinel: {redis}");
        if survived(redis) && !survived(causet) {
            failed_only_at_causet.push(framework);
        }
    }
    assert!(at_redis.iter().any(survived), "the control proves nothing");
    assert!(
        failed_only_at_causet.is_empty(),
        "{failed_only_at_causet:?}"
    );
}
