//! The `HAProxy` file that `causet init` writes.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use crate::rigs::haproxy::{self, Haproxy};
use crate::rigs::wan::{Path, Wan};
use crate::support::files::temp_dir;
use crate::support::name_server::{Mode, NameServer};
use crate::support::redis::{self, Client};
use crate::support::waiting::{SetOnDrop, sleep};
use crate::support::{
    Cluster, Replica, TIMEOUT, causet, eventually, ports, run, slots, tools, until,
};

const PASSED_CHECKS: &str =
    r#"causet_http_requests_total{method="GET",route="/ready",status="200"}"#;

/// Returns the file for a region whose only node is `host`, with the ports of `node`.
fn file_for(host: &str, node: &Replica) -> String {
    let redis_port = redis::endpoint(node).address.port().to_string();
    let region = format!("east={host}:{}", node.address().port());
    let dir = temp_dir();
    let mut init = causet(&["init", "--region", &region, "--redis-port", &redis_port]);
    init.current_dir(dir.path());
    run(init).expect_code(0);
    fs::read_to_string(dir.path().join("haproxy-east.cfg")).unwrap()
}

fn await_client(connect: impl Fn() -> io::Result<Client>) -> Client {
    eventually(4 * TIMEOUT, "the balancer serves", || {
        let mut client = connect()?;
        client.try_call(&["PING"]).map(|_| client)
    })
}

/// Starts `HAProxy` at a free port of loopback, and returns a way to connect to it.
fn on_loopback(
    file: &str,
    launch: impl FnOnce(Command) -> Command,
) -> (Haproxy, impl Fn() -> io::Result<Client>) {
    let address = ports::loopback(ports::take());
    let proxy = Haproxy::spawn(file, |mut command| {
        command.env("REDIS_BIND", address.to_string());
        launch(command)
    });
    (proxy, move || Client::open(&address.into(), TIMEOUT))
}

#[test]
fn a_connection_outlasts_lost_packets_and_a_reload_but_not_its_nodes_peers() {
    const WEB: usize = 3;
    slots::MACHINE.take_all_slots();
    let path = Path::round_trip_ms(0);
    let paths = [(0, 1), (0, 2), (1, 2), (0, WEB)].map(|(a, b)| (a, b, path));
    let Some(wan) = haproxy::require().and_then(|()| Wan::new(&paths)) else {
        return;
    };
    let cluster = Cluster::spawn((0..3).map(|it| wan.redis_node(it)).collect());
    cluster.await_connected();
    redis::await_voters(&cluster[redis::await_home(&cluster)], 3);
    let file = file_for(&cluster[0].address().ip().to_string(), &cluster[0]);
    let old = Haproxy::spawn(&file, |command| wan.launch(WEB, command));
    let address = ports::loopback(6380);
    let mut client = await_client(|| wan.inside(WEB, || Client::open(&address.into(), TIMEOUT)));

    // Until a server has passed its first check, one failure takes it down.
    let checks = || cluster[0].metrics().value(PASSED_CHECKS).unwrap_or(0.0);
    let before = checks();
    until(TIMEOUT, "both entries have passed some checks", || {
        checks() >= before + 8.0
    });
    wan.break_path(0, WEB);
    sleep(Duration::from_millis(900));
    wan.heal();
    client.expect("INCR n", "1");

    let _new = Haproxy::spawn(&file, |mut command| {
        command.args(["-sf", &old.process.pid().to_string()]);
        wan.launch(WEB, command)
    });
    old.process.await_stderr_line("stopped");
    client.expect("INCR n", "2");
    wan.break_directions([[0, 1], [1, 0], [0, 2], [2, 0]].into_iter());
    assert!(client.gets_closed());
}

#[test]
fn keepalives_and_no_short_timeout_end_a_quiet_connection() {
    let Some(()) = haproxy::require() else {
        return;
    };
    let Some(mut sockets) = tools::require_program("ss", &["--version"]) else {
        return;
    };
    let cluster = redis::site(1, &[]);
    let file = file_for("127.0.0.1", &cluster[0]);
    assert!(
        file.contains("timeout client 24d\n    timeout server 24d\n"),
        "{file}"
    );
    let (proxy, connect) = on_loopback(&file, |it| it);
    let _client = await_client(connect);
    sockets.args(["--tcp", "--options", "--processes", "--numeric"]);
    let owner = format!("pid={},", proxy.process.pid());
    eventually(TIMEOUT, "both of its connections have keepalives", || {
        let listed = String::from_utf8(sockets.output().unwrap().stdout).unwrap();
        let own = listed.lines().filter(|it| it.contains(&owner));
        (own.filter(|it| it.contains("keepalive")).count() == 2).ok_or(listed)
    });
}

#[test]
fn root_becomes_nobody_and_an_ordinary_user_stays() {
    let is_root = rustix::process::geteuid().is_root();
    let Some(()) = haproxy::require().and(tools::require("root", is_root.then_some(()))) else {
        return;
    };
    let cluster = redis::site(1, &[]);
    let file = file_for("127.0.0.1", &cluster[0]);
    // HAProxy 2.4 has no defaults in variables.
    assert!(!file.contains("${"), "{file}");
    for (user, home, expected) in [
        (0, None, 65_534),
        (0, Some("/root"), 65_534),
        (1_234, Some("/"), 1_234),
    ] {
        let (proxy, connect) = on_loopback(&file, |mut command| {
            command
                .uid(user)
                .gid(user)
                .env_remove("HOME")
                .envs(home.map(|it| ("HOME", it)));
            command
        });
        await_client(connect);
        let status = fs::read_to_string(format!("/proc/{}/status", proxy.process.pid())).unwrap();
        assert!(
            status.contains(&format!("\nUid:\t{expected}\t")),
            "{status}"
        );
    }
}

/// Answers a query for an IPv4 address with `ip`, or with NXDOMAIN if there is none.
fn dns_reply(query: &[u8], ip: Option<Ipv4Addr>) -> Vec<u8> {
    let end = 12 + query[12..].iter().position(|it| *it == 0).unwrap() + 5;
    let found = ip.filter(|_| query[end - 3] == 1);
    let code = if ip.is_some() { 0x80 } else { 0x83 };
    let header = [0x85, code, 0, 1, 0, found.is_some().into(), 0, 0, 0, 0];
    let record =
        found.map(|it| [&[0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4][..], &it.octets()].concat());
    [
        &query[..2],
        &header,
        &query[12..end],
        &record.unwrap_or_default(),
    ]
    .concat()
}

#[test]
fn it_follows_the_name_server_and_also_uses_the_hosts_file() {
    let Some(hosts) = haproxy::require().and_then(|()| NameServer::new(Mode::Healthy)) else {
        return;
    };
    let own = Ipv4Addr::new(127, 0, 0, 2);
    let node = redis::node_at(own, &[]).start();
    redis::await_service(&node);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket
        .set_read_timeout(Some(Duration::from_millis(100)))
        .unwrap();
    let server = format!("nameserver mock {}", socket.local_addr().unwrap());
    let file = file_for("east-1.test", &node).replace("parse-resolv-conf", &server);
    let (address, is_over) = (Mutex::new(None), AtomicBool::new(false));
    thread::scope(|scope| {
        let _guard = SetOnDrop(&is_over);
        scope.spawn(|| {
            let mut query = [0; 512];
            while !is_over.load(SeqCst) {
                if let Ok((_, sender)) = socket.recv_from(&mut query) {
                    let reply = dns_reply(&query, *address.lock().unwrap());
                    socket.send_to(&reply, sender).unwrap();
                }
            }
        });
        let (proxy, connect) = on_loopback(&file, |it| hosts.attach_command(it));
        until(TIMEOUT, "HAProxy runs", || connect().is_ok());
        *address.lock().unwrap() = Some(Ipv4Addr::new(127, 0, 0, 3));
        proxy.process.await_stderr_line("127.0.0.3");
        *address.lock().unwrap() = Some(own);
        await_client(connect);

        *address.lock().unwrap() = None;
        hosts.set_addresses("east-1.test", &["127.0.0.2"]);
        let (_proxy, connect) = on_loopback(&file, |it| hosts.attach_command(it));
        await_client(connect);
    });
}
