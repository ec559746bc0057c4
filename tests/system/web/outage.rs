//! Users whose writes are at a site that is cut off.

use serde_json::json;

use super::servers::{Middleware, Policy, Server, Visitor, two_sites};
use crate::support::{Connection, TIMEOUT, until};

#[test]
fn a_user_goes_on_without_missing_writes_is_told_so_and_sees_them_after_the_heal() {
    let (cluster, link) = two_sites();
    let here = Server::start(&[Middleware::Express], &cluster[0], Policy::Default);
    let there = Server::start(&Middleware::ALL, &cluster[1], Policy::Default);
    let Some((here, there)) = here.zip(there) else {
        return;
    };
    let mut ann = Visitor::default();
    link.partition();
    cluster.await_views(TIMEOUT, &[1], &[1]);
    ann.call(&here[0], "POST", "/put?key=a&value=1");
    for server in &there {
        let read = ann.call(server, "GET", "/get?key=a");
        assert_eq!(read, json!({"value": null, "stale": true}));
        ann.call(server, "POST", "/put?key=b&value=2");
    }
    link.heal();
    cluster.await_ready();
    cluster.await_links(TIMEOUT);
    for server in &there {
        let read = ann.call(server, "GET", "/get?key=a");
        assert_eq!(read, json!({"value": "1", "stale": false}));
    }
}

/// There are more of them than the threads that asyncio would have for a blocking client.
#[test]
fn requests_that_wait_for_a_partition_do_not_delay_another_user() {
    let (cluster, link) = two_sites();
    let start = |site: usize| Server::start(&[Middleware::Asgi], &cluster[site], Policy::Strict);
    let Some((here, there)) = start(0).zip(start(1)) else {
        return;
    };
    let mut ann = Visitor::default();
    link.partition();
    ann.call(&here[0], "POST", "/put?key=a&value=1");
    let send = |_| {
        let mut connection = Connection::open(there[0].address).unwrap();
        let request = ann.request("GET", "/get?key=a");
        connection.send_request(&request).unwrap();
        connection
    };
    let mut waiting: Vec<Connection> = (0..48).map(send).collect();
    until(TIMEOUT, "all requests have begun", || {
        Visitor::default().call(&there[0], "GET", "/reading") == waiting.len()
    });

    let mut bob = Visitor::default();
    bob.call(&there[0], "POST", "/put?key=b&value=2");
    assert_eq!(bob.call(&there[0], "GET", "/get?key=b")["value"], "2");
    assert!(!waiting.iter_mut().any(Connection::has_input));

    link.heal();
    for connection in &mut waiting {
        let read = connection.read_response().unwrap().json();
        assert_eq!(read, json!({"value": "1", "stale": false}));
    }
}
