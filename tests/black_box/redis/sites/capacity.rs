//! A home takes as many clients and patterns as Redis does, and an old key costs it little.

use std::time::Duration;

use crate::support::redis::{self, Client};
use crate::support::waiting::sleep;

#[test]
fn two_thousand_patterns_get_their_messages() {
    let cluster = redis::site(1, &[]);
    let [mut publisher, mut subscriber] = [(); 2].map(|()| Client::of(&cluster[0]));
    subscriber.run_all((0..2_000).map(|it| format!("PSUBSCRIBE room:{it}:*")));
    publisher.expect("PUBLISH room:1999:a hello", "1");
    subscriber.expect_next("[pmessage room:1999:* room:1999:a hello]");
}

/// `properties::ageing` counts this work exactly. Visiting the incarnations would cost over twenty times
/// the CPU time of a new key.
#[test]
fn the_ended_incarnations_of_a_limiter_do_not_multiply_the_cost_of_its_commands() {
    let mut cluster = redis::site(2, &[]);
    cluster[1].stop();
    let mut client = Client::of(&cluster[0]);
    for _ in 0..1_500 {
        client.run_all(["INCR old", "PEXPIRE old 1"]);
        sleep(Duration::from_millis(2));
    }
    let [new, old] = ["new", "old"].map(|key| {
        let before = cluster[0].cpu_time();
        for _ in 0..2_000 {
            client.run_all([format!("INCR {key}"), format!("EXPIRE {key} 900")]);
        }
        cluster[0].cpu_time().saturating_sub(before)
    });
    assert!(old < 8 * new, "{old:?} against {new:?}");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn the_defaults_take_ten_thousand_clients() {
        let Some(_files) = redis::reserve_files_for_clients() else {
            return;
        };
        let cluster = redis::site(1, &[]);
        let before = cluster[0].memory();
        let connect = |_| {
            let mut client = Client::of(&cluster[0]);
            client.expect("GET k", "nil");
            client
        };
        let _clients: Vec<_> = (0..10_000).map(connect).collect();
        println!(
            "{} bytes for each client",
            cluster[0].memory().saturating_sub(before) / 10_000
        );
        let status = cluster[0].cli(&["status"]).stdout;
        assert!(
            status.contains("and refuses Redis clients beyond"),
            "{status}"
        );
    }
}
