//! A master and its replicas are one source, and the last pass needs a current one.

use super::{LAST_PASS, Move, assert_has};
use crate::redis::reference::RedisServer;
use crate::support::{Process, TIMEOUT, until};

/// Returns a move whose master has three sessions.
fn start() -> Option<Move> {
    let mut it = Move::start(&["--repl-diskless-sync-delay", "0"], &[])?;
    it.old.expect("MSET ann 1 bob 1 cat 1", "OK");
    Some(it)
}

fn replica_of(master: &RedisServer) -> RedisServer {
    let port = master.port.to_string();
    let replica = RedisServer::start(&["--replicaof", "127.0.0.1", &port]).unwrap();
    for (server, sign) in [(master, "state=online"), (&replica, "link_status:up")] {
        let mut client = server.client();
        until(4 * TIMEOUT, "the replica follows its master", || {
            client.call("INFO replication").to_string().contains(sign)
        });
    }
    replica
}

#[track_caller]
fn import_from(it: &Move, url: &str, flags: &[&str], code: i32) -> String {
    let pass = Process::spawn(it.node.cli_command(&[&["import", url], flags].concat()));
    pass.finish_within(8 * TIMEOUT).expect_code(code).stderr
}

#[test]
fn a_stalled_replica_is_refused_and_its_master_is_the_same_source() {
    let Some(mut it) = start() else {
        return;
    };
    let replica = replica_of(&it.server);
    import_from(&it, &replica.url(), &[], 0);
    replica.client().expect("CLIENT PAUSE 600000 WRITE", "OK");
    it.old.expect("DEL ann", "1");
    assert_has(
        &import_from(&it, &replica.url(), LAST_PASS, 1),
        &["has stalled", &format!("127.0.0.1:{}", it.server.port)],
    );
    assert_has(&it.import(LAST_PASS, 0), &["1 deleted"]);

    replica.client().expect("CLIENT UNPAUSE", "OK");
    it.old.expect("DEL bob", "1");
    import_from(&it, &replica.url(), LAST_PASS, 0);
    it.new.expect("KEYS *", "[cat]");
}

#[test]
fn a_replica_whose_master_cannot_be_asked_serves_only_for_earlier_passes() {
    let Some(mut it) = start() else {
        return;
    };
    let replica = replica_of(&it.server);
    it.old.expect("CONFIG SET requirepass other", "OK");
    import_from(&it, &replica.url(), &[], 0);
    for flags in [LAST_PASS, &["--delete", "--yes", "--overwrite"]] {
        assert_has(
            &import_from(&it, &replica.url(), flags, 1),
            &["may lack the latest logouts", "name the master"],
        );
    }
}

#[test]
fn another_spelling_and_a_new_replica_are_the_same_source_but_a_detached_one_is_not() {
    let Some(it) = start() else {
        return;
    };
    import_from(
        &it,
        &format!("redis://localhost:{}", it.server.port),
        &[],
        0,
    );
    it.import(LAST_PASS, 0);
    let replica = replica_of(&it.server);
    import_from(&it, &replica.url(), LAST_PASS, 0);
    replica.client().expect("REPLICAOF NO ONE", "OK");
    assert_has(
        &import_from(&it, &replica.url(), LAST_PASS, 1),
        &["has keys from localhost"],
    );
}
