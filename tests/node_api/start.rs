//! §1: what a replica is told at its start, and what it starts with.

use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpListener;
use std::thread;
use std::time::Duration;

use crate::support::requests::get;
use crate::support::waiting::now;
use crate::support::{
    Cluster, Finished, Metadata, Replica, Request, TIMEOUT, causet, eventually, run, until,
};

/// How long a starting replica waits for somebody to start from (contract §3).
const BOOTSTRAP: Duration = Duration::from_millis(500);

fn output_with(variables: &[(&str, &str)]) -> Finished {
    let mut command = causet(&["replica"]);
    command.envs(variables.iter().copied());
    run(command)
}

/// Asserts that the process exited with code 2 and printed one line that contains all of `words`.
#[track_caller]
fn assert_refused(output: &Finished, words: &[&str]) {
    let text = format!("{}{}", output.stdout, output.stderr);
    assert_eq!(output.code, Some(2), "{text}");
    assert_eq!(text.lines().count(), 1, "{text}");
    for word in words {
        assert!(text.contains(word), "{word:?} is not in {text}");
    }
}

#[test]
fn a_bad_socket_address_ends_the_process_with_one_line_and_code_2() {
    for bad in ["nonsense", "127.0.0.1", "127.0.0.1:0", "a host:8090", ""] {
        let output = output_with(&[("SOCKET_ADDRESS", bad)]);
        assert_refused(&output, &["SOCKET_ADDRESS", bad, "IP:PORT"]);
    }
}

#[test]
fn a_bad_view_ends_the_process_with_one_line_and_code_2() {
    let address = ("SOCKET_ADDRESS", "127.0.0.1:8090");
    for bad in ["127.0.0.1:8090;127.0.0.1:8091", "127.0.0.1:8090,x"] {
        let output = output_with(&[address, ("VIEW", bad)]);
        assert_refused(&output, &["VIEW", "IP:PORT"]);
    }
}

#[test]
fn a_view_without_a_socket_address_ends_the_process_with_one_line_and_code_2() {
    let output = output_with(&[("VIEW", "127.0.0.1:8090")]);
    assert_refused(&output, &["SOCKET_ADDRESS"]);
}

#[test]
fn a_replica_without_view_is_alone_in_it() {
    let replica = Replica::start();
    assert_eq!(replica.view(), [replica.name()]);
}

#[test]
fn a_replica_missing_from_its_view_is_added_to_it() {
    let first = Replica::start();
    let second = Replica::builder().view(first.name()).start();
    eventually(TIMEOUT, "the view has both", || {
        let view = second.view();
        let both = view.contains(&first.name()) && view.contains(&second.name());
        if both && view.len() == 2 {
            Ok(())
        } else {
            Err(view)
        }
    });
}

#[test]
fn a_replica_listens_on_all_interfaces_at_the_port_of_its_address() {
    let launch = Replica::builder().at([127, 0, 0, 5], None);
    let port = launch.address().port();
    let replica = launch.start();
    for interface in ["127.0.0.1", "127.0.0.5", "127.0.0.77"] {
        let to = format!("{interface}:{port}").parse().unwrap();
        let mut connection = crate::support::Connection::open(to).unwrap();
        let answer = connection.request(&Request::new("GET", "/view")).unwrap();
        assert_eq!(answer.expect_status(200).json()["view"][0], replica.name());
    }
}

#[test]
fn a_newcomer_joins_the_cluster_it_finds_and_takes_over_its_data() {
    let cluster = Cluster::start(2);
    let v = cluster[0]
        .put("k", "\"before\"", &Metadata::none())
        .expect_status(201)
        .metadata();
    let newcomer = Replica::builder().view(cluster[1].name()).spawn();
    let first_served = eventually(TIMEOUT, "the newcomer serves", || {
        let answer = newcomer.try_request(&get("k", &Metadata::none()));
        answer.ok().filter(|answer| answer.status != 503).ok_or(())
    });
    // It answers only once it has the data and the clock: never without the key, never a 503 for
    // old metadata.
    assert_eq!(
        first_served.expect_status(200).member("value").unwrap(),
        "\"before\""
    );
    newcomer.get("k", &v).expect_result(200, "found");
    let everybody = [cluster.names(), vec![newcomer.name()]].concat();
    for replica in cluster.iter().chain([&newcomer]) {
        eventually(TIMEOUT, "everybody sees everybody", || {
            let view = replica.view();
            let all = everybody.iter().all(|name| view.contains(name));
            if all && view.len() == 3 {
                Ok(())
            } else {
                Err(view)
            }
        });
    }
}

#[test]
fn a_restarted_replica_that_is_alone_is_empty() {
    let mut replica = Replica::start();
    replica.put("k", "1", &Metadata::none()).expect_status(201);
    replica.kill();
    replica.restart();
    replica.await_ready();
    replica
        .get("k", &Metadata::none())
        .expect_error(404, "Key does not exist");
    replica
        .put("k", "2", &Metadata::none())
        .expect_result(201, "created");
}

#[test]
fn a_restarted_replica_catches_up_from_a_live_peer_before_it_serves() {
    let mut cluster = Cluster::start(2);
    cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201);
    cluster[1].kill();
    let v = cluster[0]
        .put("k", "2", &Metadata::none())
        .expect_status(200)
        .metadata();
    cluster[1].restart();
    let answer = eventually(TIMEOUT, "the restarted replica serves", || {
        let answer = cluster[1].try_request(&get("k", &Metadata::none()));
        answer.ok().filter(|answer| answer.status != 503).ok_or(())
    });
    assert_eq!(answer.expect_status(200).member("value").unwrap(), "2");
    cluster[1].get("k", &v).expect_result(200, "found");
}

#[test]
fn a_replica_that_finds_nobody_is_starting_and_then_serves() {
    let nobody = Replica::builder();
    let replica = Replica::builder()
        .view(nobody.address().to_string())
        .settings(&[("bootstrap-ms", "3000")])
        .spawn();
    let answer = eventually(TIMEOUT, "it listens", || {
        replica.try_request(&get("k", &Metadata::none()))
    });
    answer.expect_error(503, "Replica is starting");
    let put = crate::support::requests::put("k", "1", &Metadata::none());
    replica
        .request(&put)
        .expect_error(503, "Replica is starting");
    replica.fetch("/ready").expect_status(503);
    replica.fetch("/health").expect_status(200);
    assert!(replica.view().contains(&replica.name()));
    replica.await_ready();
    replica.request(&put).expect_result(201, "created");
}

#[test]
fn a_replica_that_finds_nobody_waits_half_a_second_before_it_serves() {
    let nobody = Replica::builder();
    let start = now();
    let replica = Replica::builder()
        .view(nobody.address().to_string())
        .start();
    let waited = start.elapsed();
    replica
        .put("k", "1", &Metadata::none())
        .expect_result(201, "created");
    assert!(waited >= BOOTSTRAP, "served after {waited:?}");
}

/// Else an upgrade to a version that the others do not understand would go on from one empty
/// replica to the next.
#[test]
fn a_peer_that_does_not_understand_a_replica_is_named_in_its_log() {
    let foreign = TcpListener::bind("127.0.0.1:0").unwrap();
    let name = foreign.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for stream in foreign.incoming() {
            let mut stream = stream?;
            BufReader::new(&stream).read_line(&mut String::new())?;
            stream.write_all(b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n")?;
        }
        io::Result::Ok(())
    });
    let replica = Replica::builder().view(&name).start();
    let complaint = format!("{name} rejected our heartbeat");
    until(TIMEOUT, "it says so", || replica.log().contains(&complaint));
}

/// Else the two would end each other's lives by turns, and lose what they have acknowledged.
#[test]
fn a_replica_whose_address_another_one_holds_ends_and_harms_nobody() {
    let replica = Replica::start();
    replica.put("k", "1", &Metadata::none()).expect_status(201);
    let address = replica.name();
    let copied = Replica::builder()
        .at([127, 0, 0, 1], Some([127, 0, 0, 3]))
        .settings(&[("socket-address", &address)]);
    let mut copy = copied.spawn();
    assert_eq!(copy.await_exit(TIMEOUT).code(), Some(1));
    let reason = format!("{address} is held by another replica");
    assert!(copy.log().contains(&reason), "{}", copy.log());
    replica.get("k", &Metadata::none()).expect_status(200);
}
