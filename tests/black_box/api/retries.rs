//! A node retries a forwarded request for as long as its client waits.

use crate::support::requests::put;
use crate::support::shards::sharded;
use crate::support::{Metadata, TIMEOUT};

#[test]
fn a_forwarded_write_that_asks_to_wait_also_waits_for_an_owner() {
    let mut cluster = sharded(4, 2);
    let request = put("soup", "1", &Metadata::none());
    assert_eq!(cluster[0].request(&request).json()["shard-id"], "s1");
    cluster[1].kill();
    cluster[3].kill();
    cluster.await_views(TIMEOUT, &[0], &[0, 2]);
    let mut waiting = cluster[0].connect();
    waiting.send_request(&request.clone().waiting()).unwrap();
    cluster[0]
        .request(&request)
        .expect_error(503, "Cannot forward request");
    cluster[1].restart();
    cluster[3].restart();
    waiting.read_response().unwrap().expect_status(201);
}
