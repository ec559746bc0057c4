//! Django under gunicorn, while its users move over from a region that is lost.

use std::thread;
use std::time::Duration;

use super::servers::{Server, Visitor, two_sites};
use crate::support::waiting::now;
use crate::support::{Metadata, TIMEOUT, until};

const USERS: usize = 100;
/// These users arrive at once after the loss, and may wait for it.
const EARLY_USERS: usize = 12;
/// The middleware's default wait for a missing write.
const WAIT_MS: u64 = 5_000;

/// Has the users make three requests each, in parallel. Returns the number of times that a worker
/// has waited, and the longest time that it has spent on a request.
fn move_over(users: &mut [Visitor], server: &Server) -> (u64, Duration) {
    let visit = |user: &mut Visitor| {
        let targets = ["/me", "/set?cart=soup", "/fail"];
        let responses = targets.map(|it| user.send(server, "POST", it).expect_status(200));
        assert_eq!(responses[0].json(), "ann");
        responses
            .map(|it| ["x-waits", "x-ms"].map(|name| it.header(name).unwrap().parse().unwrap()))
    };
    let costs: Vec<[u64; 2]> = thread::scope(|scope| {
        let threads: Vec<_> = users
            .iter_mut()
            .map(|it| scope.spawn(|| visit(it)))
            .collect();
        threads
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    });
    let longest_ms = costs.iter().map(|it| it[1]).max().unwrap();
    (
        costs.iter().map(|it| it[0]).sum(),
        Duration::from_millis(longest_ms),
    )
}

#[test]
fn no_request_fails_and_none_waits_for_a_region_that_has_been_down_for_longer_than_the_wait() {
    let (cluster, link) = two_sites();
    let [lost, left] = [&cluster[0], &cluster[1]];
    let Some((east, west)) = Server::gunicorn(&[lost]).zip(Server::gunicorn(&[left, lost])) else {
        return;
    };
    let mut users = vec![Visitor::default(); USERS];
    for user in &mut users {
        user.call(&east, "POST", "/login");
    }
    left.get_waiting("last", &lost.create("last", "1"))
        .expect_status(200);
    // Each user takes along a write that the other region lacks.
    link.partition();
    let lost_at = now();
    for user in &mut users {
        user.call(&east, "POST", "/put?key=page&value=1");
    }
    let unseen = lost.put("last", "2", &Metadata::none()).metadata();
    lost.freeze();

    let (early, late) = users.split_at_mut(EARLY_USERS);
    move_over(early, &west);
    until(2 * TIMEOUT, "the region has been down for the wait", || {
        left.get("last", &unseen).json()["down-ms"].as_u64() >= Some(WAIT_MS)
    });
    println!(
        "the other users arrive {:?} after the loss",
        now() - lost_at
    );
    for group in late.chunks_mut(EARLY_USERS) {
        let (waits, longest) = move_over(group, &west);
        println!("the longest request took {longest:?}");
        assert_eq!(waits, 0);
    }
}
