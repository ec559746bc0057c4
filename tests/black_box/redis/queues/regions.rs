//! Queues and feeds at two sites.

use super::HOMES;
use super::roles::{await_warning, take_over};
use crate::redis::sites::two_sites_with;
use crate::support::redis::Client;
use crate::support::{TIMEOUT, until};

/// A blocking pop also waits while a home is changing.
fn pop(client: &mut Client) -> String {
    client.call("BLPOP jobs 0").items()[1].to_string()
}

#[test]
fn workers_at_both_sites_share_one_queue_and_get_each_job_once() {
    let sites = two_sites_with(HOMES);
    let [mut east, mut west] = sites.clients(2);
    west.run_all((0..100).map(|it| format!("RPUSH jobs {it}")));
    for job in (0..100).step_by(2) {
        assert_eq!(
            [pop(&mut east), pop(&mut west)],
            [job, job + 1].map(|it| it.to_string())
        );
    }
    west.send("BLPOP jobs 0\n").unwrap();
    east.run_all(["RPUSH jobs last"]);
    west.expect_next("[jobs last]");
}

#[test]
fn a_site_drains_the_queue_of_another_only_after_a_take_over_and_no_job_returns() {
    let sites = two_sites_with(HOMES);
    let [mut east, mut west] = sites.clients(2);
    east.run_all(["RPUSH jobs a b c d"]);
    assert_eq!(pop(&mut east), "a");
    sites.cut();
    await_warning(
        &sites.cluster[1],
        "site west cannot reach the queues of east",
    );
    west.expect("LPOP jobs", "-TRYAGAIN");
    west.expect("BLPOP jobs 0.01", "nil");
    take_over(&sites.cluster[1], "east").expect_code(0);
    assert_eq!([pop(&mut west), pop(&mut west)], ["b", "c"]);
    east.run_all(["RPUSH jobs e"]);
    sites.heal();
    assert_eq!([pop(&mut east), pop(&mut west)], ["d", "e"]);
    east.expect("EXISTS jobs", "0");
}

#[test]
fn a_site_that_wakes_hands_out_no_job_that_was_drained_while_it_was_frozen() {
    let sites = two_sites_with(HOMES);
    let [mut east, mut west] = sites.clients(2);
    east.run_all(["RPUSH jobs a b c d"]);
    assert_eq!(pop(&mut east), "a");
    sites.cluster.await_convergence(TIMEOUT);
    sites.cluster[0].freeze();
    sites.cluster.await_views(TIMEOUT, &[1], &[1]);
    await_warning(&sites.cluster[1], "run causet take-over east");
    take_over(&sites.cluster[1], "east").expect_code(0);
    assert_eq!([pop(&mut west), pop(&mut west)], ["b", "c"]);
    east.send("BLPOP jobs 0\n").unwrap();
    sites.cluster[0].thaw();
    east.expect_next("[jobs d]");
}

#[test]
fn feeds_merge_in_the_order_of_time_and_the_last_removal_deletes_no_other_element() {
    let sites = two_sites_with(HOMES);
    let [mut east, mut west] = sites.clients(0);
    east.run_all(["LPUSH feed old", "RPUSH log old"]);
    sites.cut();
    for (index, name) in ["a", "b", "c", "d"].into_iter().enumerate() {
        let client = if index % 2 == 0 { &mut east } else { &mut west };
        client.run_all([format!("LPUSH feed {name}"), "SET tick 1 PX 2".to_owned()]);
        until(TIMEOUT, "the clock advances", || {
            client.call("EXISTS tick").number() == Some(0)
        });
    }
    east.expect_all(&[("LREM log 0 old", "1"), ("EXISTS log", "0")]);
    west.expect("RPUSH log new", "2");
    sites.heal();
    for client in [&mut east, &mut west] {
        client.expect_all(&[
            ("LRANGE feed 0 -1", "[d c b a old]"),
            ("LRANGE log 0 -1", "[new]"),
        ]);
    }
}
