//! `--dry-run` tells whether a move will work.

use super::{Move, assert_has, call_all, fill_mixed};
use crate::redis::reference::RedisServer;
use crate::support::process::run;
use crate::support::{causet, ports};

#[test]
fn it_lists_refused_commands_flags_and_memory_without_a_cluster() {
    let Some(server) =
        RedisServer::start(&["--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru"])
    else {
        return;
    };
    let check = |code| {
        let node = ports::unused_address();
        run(causet(&[
            "import",
            &server.url(),
            "--dry-run",
            "--node",
            &node,
        ]))
        .expect_code(code)
        .stdout
    };
    let mut client = server.client();
    client.run_all(["SETNX lock 1", "CLIENT LIST", "SLOWLOG GET"]);
    // The second run sees the commands of the first.
    for _ in 0..2 {
        assert_has(
            &check(0),
            &[
                "database 0: 1 key",
                "--redis-site",
                "--evict",
                "256 MiB for each node",
                "not checked",
            ],
        );
    }
    client.expect("HINCRBY h f 1", "1");
    assert_has(&check(0), &["HINCRBY"]);
    client.run_all(["LPUSH jobs a b", "RPOP jobs"]);
    assert_has(&check(0), &["--redis-home NAME=redis/0/"]);
    client.run_all([
        "XGROUP CREATE log one $ MKSTREAM",
        "XGROUP CREATE log two $",
        "CONFIG SET notify-keyspace-events Ex",
    ]);
    call_all(&mut client, &[vec![b"SET", b"large", &vec![b'x'; 9 << 20]]]);
    assert_has(
        &check(1),
        &[
            "refused: XGROUP",
            "\"log\"",
            "notify-keyspace-events",
            "--body-max-bytes",
            "see Keys and Commands",
        ],
    );
}

#[test]
fn it_writes_nothing_and_finds_a_store_that_is_too_small() {
    let Some(mut it) = Move::start(
        &[],
        &[("store-max-bytes", "2000000"), ("body-max-bytes", "300000")],
    ) else {
        return;
    };
    fill_mixed(&mut it.old, 3_000);
    assert_has(
        &run(it.command(&["--dry-run"])).expect_code(0).stdout,
        &["ready; it can store"],
    );
    assert_eq!(it.node.cli(&["export"]).expect_code(0).stdout, "");
    it.import(&[], 0);
    fill_mixed(&mut it.old, 6_000);
    assert_has(
        &run(it.command(&["--dry-run"])).expect_code(1).stdout,
        &["too small"],
    );
}
