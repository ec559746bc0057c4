//! Several PHP processes change one locked session, behind the guide's round-robin balancer.

use std::convert::identity;
use std::process::Command;

use super::with_file;
use crate::rigs::haproxy::{self, Haproxy};
use crate::support::redis::{self, Client};
use crate::support::{Process, TIMEOUT, eventually, ports, slots, tools};

const PROCESSES: usize = 4;
const PAGES: usize = 50;

#[test]
fn phpredis_loses_no_update() {
    let php = tools::require_program("php", &["--ri", "redis"]);
    if php.and(haproxy::require()).is_none() {
        return;
    }
    slots::HEAVY.take_slot();
    let cluster = redis::site(2, &[]);
    let address = ports::loopback(ports::take());
    let recipe = haproxy::recipe("balance roundrobin", cluster.iter())
        .replace("127.0.0.1:6379", &address.to_string());
    let _proxy = Haproxy::spawn(&recipe, identity);
    let mut client = eventually(TIMEOUT, "the proxy listens", || {
        Client::open(&address.into(), TIMEOUT)
    });

    let processes = [(); PROCESSES].map(|()| {
        let mut php = with_file(Command::new("php"), "locked_session.php");
        php.args([address.port().to_string(), PAGES.to_string()]);
        Process::spawn(php)
    });
    let total = PROCESSES * PAGES;
    let mut session = String::new();
    while session != format!("views|i:{total};") {
        session = eventually(TIMEOUT, "another page is saved", || {
            let latest = client.call("GET PHPREDIS_SESSION:shared").to_string();
            if latest == session {
                Err(latest)
            } else {
                Ok(latest)
            }
        });
    }
    let output = processes
        .map(|it| it.finish().expect_code(0).stdout)
        .concat();

    let mut counts: Vec<usize> = output.lines().map(|it| it.parse().unwrap()).collect();
    counts.sort_unstable();
    assert_eq!(counts, (1..=total).collect::<Vec<_>>());
    let relays = cluster
        .iter()
        .map(|it| it.metrics().sum(&["causet_redis_relays_total"]));
    assert!(relays.sum::<f64>() > 0.0, "all pages went to the home");
}
