//! Further passes: after changes at the source, after an interruption, and by mistake.

use std::net::TcpListener;

use super::{LAST_PASS, Move, assert_has, fill_large, fill_mixed};
use crate::redis::reference::RedisServer;
use crate::support::process::run_with_input;
use crate::support::redis::{Client, TwoSites, incompressible};
use crate::support::{Process, Replica, Signal, TIMEOUT, tools, until};

#[test]
fn a_further_pass_copies_changes_and_deletes_only_on_request() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    fill_mixed(&mut it.old, 20);
    fill_large(&mut it.old, 1_000);
    it.server.client().select(5).expect("SET emptied 1", "OK");
    it.import(&[], 0);
    it.old.run_all([
        "HDEL key:0 name",
        "SREM key:1 a",
        "ZADD key:2 9 b",
        "INCR key:3",
        "EXPIRE key:4 5000",
        "PERSIST key:6",
        "RENAME key:10 key:7",
        "SET key:11 text",
        "HDEL big-hash f7",
        "SET added 1",
        "DEL big-set",
    ]);
    it.server.client().select(5).expect("FLUSHDB", "OK");
    assert_has(
        &it.import(&[], 1),
        &["10 keys copied, 13 unchanged", "keeps 3 keys"],
    );
    assert_has(&it.import(&["--delete"], 2), &["--yes"]);
    it.new.expect("EXISTS key:10 big-set", "2");
    assert_has(
        &it.import(LAST_PASS, 0),
        &["0 keys copied, 23 unchanged, 3 deleted"],
    );
    it.assert_equal();
    // Collecting the tombstones beneath the rewritten keys is no client's write.
    it.node.await_gauge("causet_tombstones", 0);
    it.old.expect("SET key:10 again", "OK");
    assert_has(&it.import(LAST_PASS, 0), &["1 key copied, 23 unchanged\n"]);
    it.assert_equal();
}

#[test]
fn deleting_makes_room_in_a_full_store() {
    let settings = [("store-max-bytes", "2000000"), ("body-max-bytes", "300000")];
    let Some(mut it) = Move::start(&[], &settings) else {
        return;
    };
    fill_mixed(&mut it.old, 3_000);
    it.import(&[], 0);
    let mut filler = Client::of(&it.node).select(1);
    let value = incompressible(500);
    assert!((0..5_000).any(|n| {
        let reply = filler.try_call(&["SET", &n.to_string(), &value]).unwrap();
        reply.code() == Some("OOM")
    }));
    it.old.run_all((0..1_200).map(|n| format!("DEL key:{n}")));
    it.old.fill("new:", 50, 200);
    assert_has(
        &it.import(LAST_PASS, 0),
        &["50 keys copied", "1200 deleted"],
    );
    // The import remembers that these deletes were its own.
    filler.expect("FLUSHDB", "OK");
    fill_mixed(&mut it.old, 1_200);
    it.import(LAST_PASS, 0);
    it.assert_equal();
}

#[test]
fn ctrl_c_says_that_the_pass_is_incomplete() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("redis://{}", silent.local_addr().unwrap());
    let node = Replica::start();
    let pass = Process::spawn(node.cli_command(&["import", &url]));
    let _connection = silent.accept().unwrap();
    pass.signal(Signal::INT);
    assert_has(
        &pass.finish().expect_code(1).stderr,
        &["interrupted", "repeat"],
    );
}

#[test]
fn deleting_asks_first() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    it.old.run_all(["SET a 1", "SET b 1"]);
    it.import(&[], 0);
    it.old.expect("DEL a", "1");
    for (answer, code, exists) in [("n\n", 1, "1"), ("y\n", 0, "0")] {
        let Some(mut terminal) = tools::require_program("script", &["--version"]) else {
            return;
        };
        let import = it.command(&["--delete"]);
        let words = [import.get_program()].into_iter().chain(import.get_args());
        let words: Vec<_> = words.map(|word| format!("'{}'", word.display())).collect();
        terminal.args(["-qec", &words.join(" "), "/dev/null"]);
        terminal.envs(
            import
                .get_envs()
                .filter_map(|(name, value)| Some((name, value?))),
        );
        assert_has(
            &run_with_input(terminal, answer).expect_code(code).stdout,
            &["Delete 1 key"],
        );
        it.new.expect("EXISTS a", exists);
    }
}

#[test]
fn a_pass_after_the_switch_undoes_no_write_of_a_client() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    fill_mixed(&mut it.old, 10);
    fill_large(&mut it.old, 1_000);
    it.import(&[], 0);
    it.new.run_all([
        "HDEL key:0 name",
        "EXPIRE key:1 50000",
        "ZREM key:2 a",
        "INCR key:3",
        "DEL key:4",
        "SET key:5 saved",
        "SETEX key:6 50000 saved",
        "DEL key:7",
        "EXPIRE key:9 50000",
        "HDEL big-hash f1",
        "SET both new",
        "SET login new",
    ]);
    let contents = |it: &Move| {
        let export = it
            .node
            .cli(&["export", "--prefix", "redis/"])
            .expect_code(0)
            .stdout;
        let mut lines: Vec<_> = export.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    let before = contents(&it);
    let written = "key:0 key:1 key:2 key:3 key:4 key:5 key:6 key:9 big-hash both";
    let changes: Vec<_> = written
        .split(' ')
        .map(|key| format!("SET {key} old"))
        .collect();
    for commands in [vec![], changes, vec![format!("DEL {written}")]] {
        it.old.run_all(commands);
        assert_has(
            &it.import(LAST_PASS, 1),
            &["0 keys copied", "\"key:7\"", "--overwrite"],
        );
        assert_eq!(contents(&it), before);
    }
    it.import(&["--delete", "--yes", "--overwrite"], 0);
    it.new.expect("DEL both login", "2");
    it.assert_equal();
}

#[test]
fn a_copy_that_has_expired_returns_if_the_source_has_extended_it() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    until(8 * TIMEOUT, "a pass finds the session", || {
        it.old.expect("SET session ann PX 1500", "OK");
        it.import(&[], 0).contains("1 key copied")
    });
    it.old.expect("SET session ann EX 5000", "OK");
    until(TIMEOUT, "the copy expires", || {
        it.new.call("EXISTS session").number() == Some(0)
    });
    it.import(LAST_PASS, 0);
    it.assert_equal();
}

#[test]
fn an_evicted_copy_is_no_failure() {
    let Some(mut it) = Move::start(
        &[],
        &[
            ("evict", "redis/0/"),
            ("store-max-bytes", "3000000"),
            ("body-max-bytes", "300000"),
        ],
    ) else {
        return;
    };
    it.old.fill("page:", 600, 10_000);
    it.import(&[], 0);
    assert_has(&it.import(LAST_PASS, 0), &["0 keys copied", "evicted"]);
}

#[test]
fn an_empty_or_another_source_deletes_nothing() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    it.old.expect("SET session ann", "OK");
    it.import(&[], 0);
    it.old.expect("FLUSHALL", "OK");
    assert_has(&it.import(LAST_PASS, 1), &["the source is empty"]);
    it.old.run_all(["SELECT 1", "SET other 1"]);
    let url = format!("{}/1", it.server.url());
    let other = it
        .node
        .cli(&["import", &url, "--into", "0", "--delete", "--yes"]);
    assert_has(
        &other.expect_code(1).stderr,
        &["database 0 has keys from 127.0.0.1"],
    );
    it.new.expect("KEYS *", "[session]");
}

#[test]
fn a_wrong_source_is_refused_even_with_nothing_to_delete() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    let backup = RedisServer::start(&[]).unwrap();
    backup.client().expect("MSET session old ended 1", "OK");
    it.old.expect("SET session new", "OK");
    it.import(&[], 0);
    for (url, doubt) in [
        (backup.url(), "has keys from"),
        (format!("{}/5", it.server.url()), "the source is empty"),
    ] {
        let last = it.node.cli(&["import", &url, "--delete", "--yes"]);
        assert_has(&last.expect_code(1).stderr, &[doubt]);
    }
    it.assert_equal();
    assert_has(
        &it.node.cli(&["import", &backup.url()]).stderr,
        &["warning: causet's database 0"],
    );
}

#[test]
fn overwriting_discards_the_deletes_of_a_trial() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    it.old.expect("MSET session 1 counter 1", "OK");
    it.import(&[], 0);
    for flags in [&["--overwrite"][..], &["--overwrite", "--delete", "--yes"]] {
        it.new.expect("FLUSHALL", "OK");
        it.old.expect("DEL counter", "1");
        it.import(flags, 0);
        it.old.expect("INCR counter", "1");
        it.import(LAST_PASS, 0);
        it.assert_equal();
    }
}

#[test]
fn a_source_that_has_lost_its_keys_and_gained_others_deletes_nothing() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    fill_mixed(&mut it.old, 50);
    it.import(&[], 0);
    it.old
        .run_all(["FLUSHALL", "SET key:1 again", "SET fresh 1"]);
    assert_has(&it.import(LAST_PASS, 1), &["nearly all earlier keys"]);
    it.new.expect("DBSIZE", "50");
}

#[test]
fn a_pass_in_a_cut_undoes_no_logout_at_the_other_site() {
    let Some(server) = RedisServer::start(&[]) else {
        return;
    };
    let sites = TwoSites::start();
    let import = |code| {
        let pass = Process::spawn(sites.cluster[0].cli_command(&["import", &server.url()]));
        pass.finish_within(8 * TIMEOUT).expect_code(code).stderr
    };
    server.client().expect("SETEX session 5000 ann", "OK");
    import(0);
    let [_, mut west] = sites.clients(0);
    sites.cut();
    west.expect("DEL session", "1");
    server.client().expect("SETEX session 5000 changed", "OK");
    assert_has(&import(1), &["unreachable"]);
    sites.heal();
    assert_has(&import(1), &["\"session\""]);
    west.expect("GET session", "nil");
}

#[test]
fn the_records_of_format_1_are_read() {
    assert_records_are_read("redis-import-1");
}

#[test]
fn the_records_that_name_their_servers_are_read() {
    assert_records_are_read("redis-import-1-servers");
}

/// The fixture has only the records, so a client seems to have deleted the key `copied`.
fn assert_records_are_read(fixture: &str) {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    let root = env!("CARGO_MANIFEST_DIR");
    let export = format!("{root}/tests/fixtures/{fixture}/export.jsonl");
    it.node.cli(&["import", &export]).expect_code(0);
    it.old
        .run_all(["SET copied 1", "SET deleted 1", "SET expired 1"]);
    assert_has(
        &it.import(&[], 1),
        &["\"copied\"", "2 keys copied, 1 left out"],
    );
    it.new.expect("MGET copied deleted expired", "[nil 1 1]");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn an_interrupted_copy_can_be_repeated() {
        let Some(mut it) = Move::start(&[], &[]) else {
            return;
        };
        fill_mixed(&mut it.old, 6_000);
        fill_large(&mut it.server.client().select(1), 15_000);
        for (database, progress) in [(0, "DBSIZE"), (1, "HLEN big-hash")] {
            let mut observer = Client::of(&it.node).select(database);
            let mut pass = Process::spawn(it.command(&[]));
            until(8 * TIMEOUT, "the copy begins", || {
                observer.call(progress).number() > Some(0)
            });
            pass.kill();
            // These logouts concern keys whose results the import may not have recorded.
            let copied = it.new.call("KEYS key:*7");
            it.old
                .run_all(copied.items().iter().map(|name| format!("DEL {name}")));
        }
        it.import(LAST_PASS, 0);
        it.assert_equal();
    }
}

#[test]
fn a_pass_that_leaves_a_logged_out_session_fails_and_names_the_flag() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    it.old.run_all(["SETEX ann 1000 a", "SETEX bob 1000 b"]);
    it.import(&[], 0);
    it.old.run_all(["DEL ann"]);
    assert_has(&it.import(&[], 1), &["keeps 1 key", "--delete"]);
    it.import(LAST_PASS, 0);
    it.assert_equal();
}

#[test]
fn a_source_that_has_lost_its_sessions_deletes_no_login() {
    let Some(mut it) = Move::start(&[], &[("redis-db", "0=sessions")]) else {
        return;
    };
    (it.old).run_all((0..20).map(|number| format!("SETEX s{number} 1000 ann")));
    it.import(&[], 0);
    it.old.run_all(["FLUSHDB", "SET page 1"]);
    assert_has(&it.import(LAST_PASS, 1), &["stopped", "nearly all"]);
    it.new.expect("DBSIZE", "20");
}
