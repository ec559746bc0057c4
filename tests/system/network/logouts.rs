//! Logouts through the load balancer of `causet init`, while the home loses all its links.

use std::convert::identity;
use std::{fs, io, thread};

use crate::rigs::haproxy::{self, Haproxy};
use crate::rigs::wan::{Path, Wan, ip};
use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client};
use crate::support::{TIMEOUT, causet, eventually, ports, run, slots, until};

const NODES: [usize; 3] = [0, 1, 2];
const HTTP_PORT: u16 = 8090;
/// The balancer gives two of these to each node.
const CLIENTS: usize = 6;
const SESSIONS_PER_CLIENT: usize = 20;

/// Starts `haproxy` with the unchanged file that `causet init` writes for the nodes.
fn start_balancer() -> Haproxy {
    let dir = temp_dir();
    let hosts = NODES.map(|it| format!("{}:{HTTP_PORT}", ip(it))).join(",");
    let mut init = causet(&["init", "--region", &format!("east={hosts}")]);
    init.args(["--redis-port", &(HTTP_PORT + 1).to_string()]);
    init.current_dir(dir.path());
    run(init).expect_code(0);
    let configuration = fs::read_to_string(path_in(&dir, "haproxy-east.cfg")).unwrap();
    Haproxy::spawn(&configuration, identity)
}

fn connect() -> io::Result<Client> {
    Client::open(&ports::loopback(6380).into(), TIMEOUT)
}

fn sessions_of(client: usize) -> impl Iterator<Item = String> {
    (0..SESSIONS_PER_CLIENT).map(move |it| format!("session:{client}:{it}"))
}

/// Deletes each session. After a failure, it reconnects and repeats the command.
fn log_out(mut client: Client, sessions: impl Iterator<Item = String>) {
    for session in sessions {
        eventually(2 * TIMEOUT, "the logout is acknowledged", || {
            let reply = client.try_call(&["DEL", &session]);
            if reply.as_ref().is_ok_and(|it| it.number().is_some()) {
                return Ok(());
            }
            client = connect().unwrap();
            Err(reply)
        });
    }
}

#[track_caller]
fn assert_logged_out(mut client: Client) {
    let sessions: Vec<_> = (0..CLIENTS).flat_map(sessions_of).collect();
    client.expect(&format!("EXISTS {}", sessions.join(" ")), "0");
}

#[test]
fn no_acknowledged_logout_is_undone_when_the_home_loses_all_its_links() {
    // A starved machine would be a second failure.
    slots::MACHINE.take_all_slots();
    let paths = [(0, 1), (0, 2), (1, 2)].map(|(a, b)| (a, b, Path::round_trip_ms(0)));
    let Some(wan) = haproxy::require().and_then(|()| Wan::new(&paths)) else {
        return;
    };
    let node = |it| {
        wan.redis_node_at(it, HTTP_PORT)
            .settings(&[("redis-site", "east")])
    };
    let cluster = redis::site_of(NODES.map(node));
    let balancer = start_balancer();
    let mut clients = [(); CLIENTS].map(|()| eventually(TIMEOUT, "the balancer listens", connect));
    let mut process_ids = String::new();
    for (number, client) in clients.iter_mut().enumerate() {
        client.run_all(sessions_of(number).map(|it| format!("SETEX {it} 900 ann")));
        process_ids += &client.call("INFO server").to_string();
    }
    cluster.await_convergence(TIMEOUT);
    let home = redis::await_home(&cluster);
    assert!(process_ids.contains(&format!("process_id:{}\r\n", cluster[home].pid())));

    wan.partition(home);
    thread::scope(|scope| {
        for (number, client) in clients.into_iter().enumerate() {
            scope.spawn(move || log_out(client, sessions_of(number)));
        }
    });
    until(TIMEOUT, "the balancer leaves the former home", || {
        !balancer.is_up(&format!("node{}", home + 1))
    });
    for _ in NODES {
        assert_logged_out(connect().unwrap());
    }

    wan.heal();
    cluster.await_connected();
    cluster.await_convergence(TIMEOUT);
    redis::await_home(&cluster);
    for node in cluster.iter() {
        assert_logged_out(Client::of(node));
    }
}
