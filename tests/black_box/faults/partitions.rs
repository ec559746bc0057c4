//! Replicas accept writes during a network partition, and converge after it (contract §3).

use crate::support::proxy::Proxy;
use crate::support::timeouts::{self, QUICK_RECOVERY};
use crate::support::{Cluster, Metadata, TIMEOUT, until};

fn start(count: usize) -> (Cluster, Proxy) {
    timeouts::detect_silence();
    Cluster::with_proxy_and_settings(count, QUICK_RECOVERY)
}

#[test]
fn a_partitioned_replica_drops_its_peers_and_accepts_writes() {
    let (cluster, proxy) = start(3);
    proxy.partition();
    for (i, replica) in cluster.iter().enumerate() {
        replica
            .put(&format!("k{i}"), "1", &Metadata::none())
            .expect_result(201, "created");
    }
    cluster.await_separation();
    for (i, replica) in cluster.iter().enumerate() {
        replica.create("alone", &i.to_string());
    }
    proxy.heal();
    cluster.await_views(TIMEOUT, &[0, 1, 2], &[0, 1, 2]);
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        for key in ["k0", "k1", "k2", "alone"] {
            replica
                .get(key, &Metadata::none())
                .expect_result(200, "found");
        }
    }
}

#[test]
fn writes_on_both_sides_of_a_partition_converge() {
    let (cluster, proxy) = start(2);
    proxy.partition();
    let one = cluster[0].create("k", "\"one\"");
    let other = cluster[1].create("k", "\"other\"");
    cluster[0].put("only-here", "1", &one).expect_status(201);
    cluster[1].put("only-there", "1", &other).expect_status(201);
    cluster.await_separation();
    cluster[0]
        .get("only-there", &Metadata::none())
        .expect_status(404);
    cluster[0].get("k", &other).expect_status(503);
    cluster[1].get("k", &one).expect_status(503);

    proxy.heal();
    cluster.await_convergence(TIMEOUT);
    let both = one.merged_with(&other);
    let read = |i: usize| {
        let found = cluster[i].get("k", &both).expect_status(200);
        found.member("value").unwrap()
    };
    assert_eq!(read(0), read(1));
    for replica in cluster.iter() {
        replica.get("only-here", &both).expect_result(200, "found");
        replica.get("only-there", &both).expect_result(200, "found");
    }
}

#[test]
fn a_key_deleted_during_a_partition_stays_deleted() {
    let (cluster, proxy) = start(2);
    let metadata = cluster[0].create("k", "1");
    cluster[1].get_waiting("k", &metadata).expect_status(200);
    proxy.partition();
    let deleted = cluster[0]
        .delete("k", &metadata)
        .expect_status(200)
        .metadata();
    cluster.await_separation();
    cluster[1].get("k", &metadata).expect_result(200, "found");

    proxy.heal();
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        replica
            .get("k", &deleted)
            .expect_error(404, "Key does not exist");
        replica.get("k", &metadata).expect_status(404);
    }
}

#[test]
fn a_flapping_link_loses_no_write() {
    const BREAKS_THE_LINK: [bool; 6] = [false, true, false, true, true, false];
    let settings = [("link-break-ms", "500"), ("settle-ms", "500")];
    let (cluster, proxy) = Cluster::with_proxy_and_settings(2, &settings);
    let is_broken = || cluster[0].gauge("causet_link_state") < 0.5;
    let mut last = [Metadata::none(), Metadata::none()];
    let mut write_at_both = |name: String| {
        for (i, metadata) in last.iter_mut().enumerate() {
            let created = cluster[i].put(&format!("{name}-{i}"), "1", metadata);
            *metadata = created.expect_status(201).metadata();
            let shared = cluster[i].put("shared", &format!("{name:?}"), metadata);
            *metadata = shared.metadata();
        }
    };
    for (round, breaks_the_link) in BREAKS_THE_LINK.into_iter().enumerate() {
        proxy.partition();
        write_at_both(format!("partitioned-{round}"));
        if breaks_the_link {
            until(TIMEOUT, "the link breaks", is_broken);
        }
        proxy.heal();
        until(TIMEOUT, "the link has a connection", || !is_broken());
        write_at_both(format!("healed-{round}"));
    }
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        for metadata in &last {
            replica.get("shared", metadata).expect_result(200, "found");
        }
        assert_eq!(replica.digest()["keys"], BREAKS_THE_LINK.len() * 2 * 2 + 1);
    }
}
