//! A node under a low limit on open files keeps descriptors for its disk and its peers.

use crate::support::files::{path_in, temp_dir};
use crate::support::requests::{get, put};
use crate::support::{
    Cluster, Connection, Metadata, Replica, ReplicaBuilder, Request, TIMEOUT, until,
};

const LIMIT: usize = 200;

fn with_file_limit(limit: usize) -> ReplicaBuilder {
    let script = format!(r#"ulimit -n {limit}; exec "$0" "$@""#);
    Replica::builder().launcher(["/bin/sh", "-c", &script].map(str::to_owned).into())
}

/// Opens a connection that holds a client slot.
fn served_connection(replica: &Replica) -> Connection {
    let mut connection = replica.connect();
    let health = connection.request(&Request::new("GET", "/health"));
    health.unwrap().expect_status(200);
    connection
}

/// Opens more connections than the replica has descriptors, and waits until it refuses one.
fn idle_connections(replica: &Replica) -> Vec<Connection> {
    let mut idle: Vec<_> = (0..LIMIT + 50).map(|_| replica.connect()).collect();
    until(TIMEOUT, "the node refuses connections", || {
        idle.iter_mut().any(Connection::has_input)
    });
    idle
}

#[test]
fn idle_connections_beyond_the_limit_leave_descriptors_for_the_disk_and_a_new_peer() {
    let dir = temp_dir();
    let data_dir = path_in(&dir, "data");
    let mut full = with_file_limit(LIMIT)
        .settings(&[("data-dir", &data_dir)])
        .start();
    let mut client = served_connection(&full);
    let idle = idle_connections(&full);

    // These writes fill several segments of the log.
    let value = format!("{:?}", "v".repeat(500_000));
    let mut metadata = Metadata::none();
    for key in 0..10 {
        let response = client.request(&put(&key.to_string(), &value, &metadata));
        metadata = response.unwrap().expect_status(201).metadata();
    }
    // The newcomer needs a link to join, and calls to copy the keys.
    let newcomer = Replica::builder().view(full.name()).joining().start();
    newcomer.get_waiting("9", &metadata).expect_status(200);

    drop(idle);
    full.await_ready();
    assert!(full.metrics().value("causet_connections_refused_total") > Some(0.0));
    assert!(full.log().contains("connections-max lowered to"));
    full.stop();
}

#[test]
fn a_full_node_forwards_the_requests_of_all_its_clients() {
    let sharded = |builder: ReplicaBuilder| builder.settings(&[("shard-count", "2")]);
    let mut builders = vec![sharded(with_file_limit(LIMIT))];
    builders.extend((0..3).map(|_| sharded(Replica::builder())));
    let cluster = Cluster::spawn(builders);
    cluster.await_connected();
    let slots = cluster[0]
        .metrics()
        .value(r#"causet_limit{name="connections-max"}"#);
    let slots = (0..200).take_while(|slot| f64::from(*slot) < slots.unwrap());
    let mut clients: Vec<_> = slots.map(|_| served_connection(&cluster[0])).collect();
    assert!(clients.len() > 1, "{} client slots", clients.len());
    let _idle = idle_connections(&cluster[0]);

    let mut send_from_all = |request: &dyn Fn(usize) -> Request, status: u16| {
        for (number, client) in clients.iter_mut().enumerate() {
            client.send_request(&request(number)).unwrap();
        }
        for client in &mut clients {
            client.read_response().unwrap().expect_status(status);
        }
    };
    // A read travels on the link, but the key count of the other shard needs a descriptor.
    for shard in ["s0", "s1"] {
        send_from_all(
            &|number| get(&format!("{shard}-{number}"), &Metadata::none()),
            404,
        );
        send_from_all(
            &|_| Request::new("GET", &format!("/shard/key-count/{shard}")),
            200,
        );
    }
}

#[test]
fn a_limit_that_leaves_no_room_for_connections_is_refused_with_the_remedy() {
    let mut replica = with_file_limit(32).spawn();
    assert_eq!(replica.await_exit(TIMEOUT).code(), Some(1));
    let log = replica.log();
    assert!(
        log.contains("open files is 32") && log.contains("ulimit"),
        "{log}"
    );
}
