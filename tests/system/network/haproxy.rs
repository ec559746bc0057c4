//! The manual's load balancer moves the clients of a node that stops.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::{io, thread};

use crate::rigs::haproxy::{self, Haproxy};
use crate::rigs::wan::{Path, Wan};
use crate::support::redis::{Client, Reply};
use crate::support::waiting::{SetOnDrop, pause};
use crate::support::{Cluster, TIMEOUT, eventually, ports, slots, until};

/// The proxy and its clients have a namespace of their own, beside those of the two nodes.
const WEB: usize = 2;

struct Site {
    proxy: Haproxy,
    cluster: Cluster,
    wan: Wan,
}

impl Site {
    fn start() -> Option<Self> {
        // The recipe gives a check 250 ms to connect, which a starved relay exceeds.
        slots::MACHINE.take_all_slots();
        haproxy::require()?;
        let path = Path::round_trip_ms(0);
        let wan = Wan::new(&[(0, 1, path), (0, WEB, path), (1, WEB, path)])?;
        let cluster = Cluster::spawn(vec![wan.redis_node(0), wan.redis_node(1)]);
        cluster.await_connected();
        let recipe = haproxy::recipe("balance roundrobin", cluster.iter());
        let proxy = Haproxy::spawn(&recipe, |command| wan.launch(WEB, command));
        let site = Self {
            proxy,
            cluster,
            wan,
        };
        eventually(TIMEOUT, "the proxy serves", || {
            site.call("PING").map_err(|_| site.proxy.process.stderr())
        });
        Some(site)
    }

    fn connect(&self) -> io::Result<Client> {
        let address = ports::loopback(6379);
        self.wan
            .inside(WEB, || Client::open(&address.into(), TIMEOUT))
    }

    fn call(&self, command: &str) -> io::Result<Reply> {
        self.connect()?
            .try_call(&command.split(' ').collect::<Vec<_>>())
    }
}

#[test]
fn a_planned_stop_costs_the_nodes_clients_one_reconnect_and_no_write() {
    let Some(site) = Site::start() else {
        return;
    };
    let is_over = AtomicBool::new(false);
    let started = AtomicU64::new(0);
    let moved = AtomicU64::new(0);
    let count = |key: &str| {
        let mut client = site.connect().unwrap();
        for number in (1..).take_while(|_| !is_over.load(SeqCst)) {
            let reply = client.try_call(&["INCR", key]).unwrap_or_else(|_| {
                client = site.connect().unwrap();
                moved.fetch_add(1, SeqCst);
                client.try_call(&["INCR", key]).unwrap()
            });
            assert_eq!(reply.number(), Some(number), "{reply:?}");
            started.fetch_add((number == 1).into(), SeqCst);
            pause();
        }
    };
    thread::scope(|scope| {
        let _guard = SetOnDrop(&is_over);
        for key in ["a", "b", "c", "d"] {
            scope.spawn(|| count(key));
        }
        until(TIMEOUT, "all clients count", || started.load(SeqCst) == 4);
        site.cluster[0].terminate();
        site.proxy.process.await_stderr_line("first is DOWN");
        until(TIMEOUT, "the node's two clients have moved", || {
            moved.load(SeqCst) == 2
        });
    });
}
