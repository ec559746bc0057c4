//! All owners of a shard start empty, while the other shard keeps running.

use crate::support::Replica;
use crate::support::outages::{start, until_slowly};

#[test]
fn the_log_and_the_status_name_a_shard_that_has_lost_data() {
    let mut cluster = start([(); 4].map(|()| Replica::builder()), &[""; 4]);
    for number in 0..20 {
        let key = format!("key{number}");
        cluster[1].create(&key, "1");
    }
    until_slowly("all nodes know of the writes", || {
        let page = cluster[1].fetch("/kvs").json();
        page["keys"].as_array().unwrap().len() == 20
            && !page["causal-metadata"].to_string().contains('@')
    });
    for node in [0, 2] {
        cluster[node].kill();
    }
    for node in [0, 2] {
        cluster[node].restart();
    }
    until_slowly("both name the loss", || {
        cluster[1].log().contains("shard s0 has just lost data")
            && cluster[0]
                .cli(&["status"])
                .stdout
                .contains("shard s0 lost data")
    });
    assert!(!cluster[1].log().contains("shard s1 has"));
}
