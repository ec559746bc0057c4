//! `causet hot-keys`, and the names of refused commands.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;

use crate::support::redis::{self, Client};
use crate::support::waiting::{SetOnDrop, pause};
use crate::support::{Credentials, TIMEOUT, eventually, until};

#[test]
fn the_most_used_keys_of_all_nodes_are_listed_for_a_token_that_may_read_them() {
    let credentials = Credentials::new();
    let monitor = credentials.add_token("monitor", &["--monitor"]);
    let cluster = redis::site(2, &credentials.settings());
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _guard = SetOnDrop(&is_over);
        for (node, commands) in [
            (0, ["GET warm", "INCR hot", "GET hot"]),
            (1, ["GET far", "GET hot", "GET hot"]),
        ] {
            let (mut client, is_over) = (Client::of(&cluster[node]), &is_over);
            scope.spawn(move || {
                while !is_over.load(SeqCst) {
                    client.pipeline(commands);
                    pause();
                }
            });
        }
        eventually(TIMEOUT, "both nodes' clients are counted", || {
            let output = cluster[0]
                .cli(&["hot-keys", "--seconds", "1"])
                .expect_code(0);
            let first = output.stdout.lines().nth(1).unwrap_or_default();
            let has_all = ["/warm", "/far"]
                .iter()
                .all(|it| output.stdout.contains(it));
            (has_all && first.ends_with("redis/0/hot")).ok_or(output)
        });
        let restricted = cluster[0].endpoint().with_token(&monitor);
        eventually(TIMEOUT, "the keys are hidden", || {
            let report = &restricted.fetch("/redis?sample-ms=300").json()["redis"]["hot-keys"];
            assert_eq!(report["keys"], serde_json::json!([]));
            (report["hidden"] == 2).ok_or(report.clone())
        });
    });
    cluster[0].fetch("/redis?sample-ms=0").expect_status(400);
}

#[test]
fn the_status_names_each_refused_command_but_no_argument_or_stray_data() {
    let cluster = redis::site(1, &[]);
    let mut client = Client::of(&cluster[0]);
    let commands = [
        "JSON.SET secret",
        "ft.search secret",
        "HPERSIST secret",
        "CLIENT TRACKING on",
        "s3cret",
    ];
    for command in commands {
        client.expect(command, "-UNSUPPORTED");
    }
    let status = cluster[0].cli(&["status"]).stdout;
    let names = "(CLIENT TRACKING, FT.SEARCH, HPERSIST, JSON.SET and unknown)";
    assert!(status.contains(names), "{status}");
    assert!(!(status + &cluster[0].log()).to_lowercase().contains("cret"));
    for (command, advice) in [
        ("MONITOR", "hot-keys"),
        ("OBJECT FREQ k", "hot-keys"),
        ("JSON.GET k", "no modules"),
        ("SSUBSCRIBE c", "use PUBLISH"),
        ("BGSAVE", "causet export"),
    ] {
        let reply = client.call(command).to_string();
        assert!(reply.contains(advice), "{reply}");
    }
    until(TIMEOUT, "the log names the probe", || {
        cluster[0].log().contains("refused OBJECT")
    });
}
