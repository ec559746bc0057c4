//! `causet status` gives the replicas of a distant cluster time to respond and to catch up.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::{Value, json};

use super::scripted_node::shard_status;
use crate::support::listener::{Listener, Server};
use crate::support::ports::{self, loopback};
use crate::support::scripted_http::{self, Reply};
use crate::support::waiting::sleep;
use crate::support::{causet, run};

/// The behaviour of a mock replica that reports a round trip of 600 ms to its only peer.
#[derive(Debug, Default)]
struct Mock {
    /// The time that each response takes.
    delay: Duration,
    /// The number of digests that lack the cluster's only write.
    stale_digests: usize,
    digests_sent: AtomicUsize,
}

impl Mock {
    fn body(&self, path: &str, own: SocketAddr, peer: SocketAddr) -> String {
        match path {
            "/shard/status" => shard_status(own, &[own.min(peer), own.max(peer)]).to_string(),
            "/metrics" => format!(
                "causet_link_state{{peer=\"{peer}\"}} 2\n\
                 causet_link_round_trip_seconds{{peer=\"{peer}\"}} 0.6\n"
            ),
            "/ready" => "{}".to_owned(),
            _ => {
                let is_stale =
                    self.digests_sent.fetch_add(1, Ordering::Relaxed) < self.stale_digests;
                digest(is_stale).to_string()
            }
        }
    }

    fn serve(self, own: SocketAddr, peer: SocketAddr) -> Server {
        scripted_http::serve(Listener::at(own), move |request| {
            let body = self.body(&request.target, own, peer);
            sleep(self.delay);
            Reply::new(200, body)
        })
    }
}

/// Returns the digest of a replica that has the cluster's only write, unless it is stale.
fn digest(is_stale: bool) -> Value {
    let writer = json!({"range": [0, 1], "member": [0, 0, 1, 1], "generation": 1});
    let recent = if is_stale {
        json!([])
    } else {
        json!([[writer, 1]])
    };
    let all = json!([[0, 16_383]]);
    let slots = json!({"owned": all, "groups": [{"slots": all, "recent": recent, "stable": []}]});
    json!({"domain": "0/1", "clock": {}, "floors": {}, "hash": "0", "slots": slots})
}

#[track_caller]
fn assert_well_with(distant: Mock) {
    let ports = ports::take_range(2);
    let near = loopback(ports.start);
    let far = loopback(ports.start + 1);
    let _servers = [Mock::default().serve(near, far), distant.serve(far, near)];
    let output = run(causet(&["status", "--node", &near.to_string()])).expect_code(0);
    let well = "well: 2 of 2 replicas are up and agree\n";
    assert!(output.stdout.starts_with(well), "{output:?}");
}

#[test]
fn a_replica_that_responds_after_six_round_trips_is_well() {
    assert_well_with(Mock {
        delay: Duration::from_millis(3_600),
        ..Mock::default()
    });
}

#[test]
fn a_replica_that_gets_a_write_after_a_retransmission_is_well() {
    assert_well_with(Mock {
        stale_digests: 6,
        ..Mock::default()
    });
}
