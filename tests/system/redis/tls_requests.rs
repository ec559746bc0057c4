//! PHP connects by TLS for each request, through the guide's balancer and a rolling restart.

use std::convert::identity;
use std::net::TcpStream;
use std::process::Command;

use super::with_file;
use crate::rigs::haproxy::{self, Haproxy};
use crate::support::credentials::{CA_FILE, Credentials};
use crate::support::{Process, TIMEOUT, eventually, ports, redis, slots, tools, until};

#[test]
fn no_request_gets_tryagain_from_a_stopping_node() {
    let php = tools::require_program("php", &["--ri", "redis"]);
    if php.and(haproxy::require()).is_none() {
        return;
    }
    slots::MACHINE.take_all_slots();
    let credentials = Credentials::new();
    let mut cluster = redis::site(
        2,
        &[credentials.secret_settings(), credentials.tls_settings()].concat(),
    );
    let address = ports::loopback(ports::take());
    let recipe = haproxy::recipe("balance roundrobin", cluster.iter())
        .replace("127.0.0.1:6379", &address.to_string());
    let proxy = Haproxy::spawn(&recipe, identity);
    eventually(TIMEOUT, "the proxy listens", || TcpStream::connect(address));
    let processes = [(); 4].map(|()| {
        let mut php = with_file(Command::new("php"), "tls_requests.php");
        php.args([address.port().to_string(), credentials.path(CA_FILE)]);
        Process::spawn(php)
    });
    let output = || processes.each_ref().map(Process::stdout).concat();
    for node in [0, 1, 0, 1] {
        until(TIMEOUT, "the proxy uses both nodes", || {
            proxy.is_up("first") && proxy.is_up("second")
        });
        let goal = output().matches("counted").count() + 20;
        until(TIMEOUT, "requests are counted", || {
            output().matches("counted").count() >= goal
        });
        cluster[node].stop();
        cluster[node].rejoin();
        cluster.await_connected();
        redis::await_home(&cluster);
    }
    let errors = output().replace("counted\n", "");
    println!("{errors}");
    assert!(!errors.contains("TRYAGAIN"));

    // No other connection holds the node up for this one.
    drop(processes);
    let mut php = with_file(Command::new("php"), "late_handshake.php");
    php.args([
        redis::endpoint(&cluster[0]).address.port().to_string(),
        credentials.path(CA_FILE),
    ]);
    let late = Process::spawn(php);
    late.await_stdout_line("connected");
    cluster[0].stop();
    assert_eq!(late.finish().stdout, "connected\n:1\r\n");
}
