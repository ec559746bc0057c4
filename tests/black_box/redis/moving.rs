//! `causet import redis://…` and `causet export --format redis`, with a real `redis-server`.
//!
//! ```sh
//! CAUSET_REDIS_KEYS=1000000 cargo test --test black_box moving::mixed_keys -- --nocapture
//! ```

mod certificates;
mod dry_run;
mod passes;
mod patterns;
mod replicas;
mod sources;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::Command;

use super::differential::number_from;
use super::reference::RedisServer;
use crate::support::files::path_in;
use crate::support::process::{Finished, run};
use crate::support::redis::{self, Client, Reply, encode, noise};
use crate::support::waiting::pause;
use crate::support::{Process, Replica, TIMEOUT, causet, ports};

/// The tests' deadlines lie much further apart, so no delay of a copy can confuse them.
const DEADLINE_TOLERANCE_MS: u64 = 400_000;

const LAST_PASS: &[&str] = &["--delete", "--yes"];

/// A Redis, and the node that replaces it.
struct Move {
    server: RedisServer,
    node: Replica,
    old: Client,
    new: Client,
}

impl Move {
    fn start(flags: &[&str], settings: &[(&str, &str)]) -> Option<Self> {
        let server = RedisServer::start(flags)?;
        let node = redis::site_node("east", settings).start();
        Some(Self {
            old: server.client(),
            new: Client::of(&node),
            server,
            node,
        })
    }

    fn command(&self, flags: &[&str]) -> Command {
        self.node
            .cli_command(&[&["import", &self.server.url()], flags].concat())
    }

    /// Returns the messages of a pass that ends with `code`.
    #[track_caller]
    fn import(&self, flags: &[&str], code: i32) -> String {
        let finished = Process::spawn(self.command(flags)).finish_within(8 * TIMEOUT);
        finished.expect_code(code).stderr
    }

    #[track_caller]
    fn assert_equal(&self) {
        assert_equal(self.server.client(), Client::of(&self.node));
    }
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

fn call_all(client: &mut Client, commands: &[Vec<&[u8]>]) -> Vec<Reply> {
    client
        .send(
            commands
                .iter()
                .map(|it| encode(it))
                .collect::<Vec<_>>()
                .concat(),
        )
        .unwrap();
    let replies: Vec<_> = commands.iter().map(|_| client.receive().unwrap()).collect();
    assert_eq!(replies.iter().find(|it| it.code().is_some()), None);
    replies
}

/// Returns the type, the sorted parts and the deadline of each key.
fn states(client: &mut Client, names: &[Reply]) -> Vec<(Reply, BTreeSet<Vec<Reply>>, i64)> {
    let ask = |command: &'static [u8]| {
        names
            .iter()
            .map(|it| vec![command, it.bytes()])
            .collect::<Vec<_>>()
    };
    let kinds = call_all(client, &ask(b"TYPE"));
    let deadlines = call_all(client, &ask(b"PEXPIRETIME"));
    let reads = names
        .iter()
        .zip(&kinds)
        .map(|(name, kind)| match kind.bytes() {
            b"hash" => vec![b"HGETALL", name.bytes()],
            b"set" => vec![b"SMEMBERS", name.bytes()],
            b"zset" => vec![b"ZRANGE", name.bytes(), b"0", b"-1", b"WITHSCORES"],
            b"list" => vec![b"LRANGE", name.bytes(), b"0", b"-1"],
            b"stream" => vec![b"XRANGE", name.bytes(), b"-", b"+"],
            _ => vec![b"MGET", name.bytes()],
        });
    let values = call_all(client, &reads.collect::<Vec<_>>());
    let states = kinds
        .into_iter()
        .zip(values)
        .zip(deadlines)
        .map(|((kind, value), deadline)| {
            let parts = value.items().chunks(match kind.bytes() {
                b"set" | b"stream" => 1,
                b"list" => usize::MAX,
                _ => 2,
            });
            (
                kind,
                parts.map(<[_]>::to_vec).collect(),
                deadline.number().unwrap(),
            )
        });
    states.collect()
}

#[track_caller]
fn assert_equal(mut original: Client, mut copy: Client) {
    for database in 0..16 {
        original = original.select(database);
        copy = copy.select(database);
        assert_eq!(
            copy.call("DBSIZE"),
            original.call("DBSIZE"),
            "database {database}"
        );
        for names in original.call("KEYS *").items().chunks(500) {
            let pairs = states(&mut original, names)
                .into_iter()
                .zip(states(&mut copy, names));
            for (name, (expected, found)) in names.iter().zip(pairs) {
                assert_eq!(found.0, expected.0, "{name:?}");
                assert_eq!(
                    found.1.symmetric_difference(&expected.1).next(),
                    None,
                    "{name:?}"
                );
                assert!(
                    found.2.abs_diff(expected.2) < DEADLINE_TOLERANCE_MS,
                    "{name:?}"
                );
            }
        }
    }
}

/// Writes keys of all types into database 0. A third of them has a deadline.
fn fill_mixed(client: &mut Client, count: u64) {
    for start in (0..count).step_by(1_000) {
        client.run_all((start..count.min(start + 1_000)).flat_map(|n| {
            let write = match n % 10 {
                0 => format!("HSET key:{n} name user{n} visits {n}"),
                1 => format!("SADD key:{n} a b {n}"),
                2 => format!("ZADD key:{n} {n}.25 a -1 b"),
                3 => format!("SET key:{n} {n}"),
                4 => format!("RPUSH key:{n} b a b {n}"),
                5 if n % 100 == 5 => format!("XADD key:{n} {n}-* f {n} f text"),
                _ => format!("SET key:{n} \"{n:0>200}\""),
            };
            let expiry = format!("EXPIRE key:{n} {}", 10_000 + n % 7 * 1_000);
            [write].into_iter().chain((n % 3 == 0).then_some(expiry))
        }));
    }
}

/// Writes a hash, a set, a sorted set and a string that each take several reads or a write alone.
fn fill_large(client: &mut Client, parts: u64) {
    for (command, stem) in [
        ("HSET big-hash", "f"),
        ("SADD big-set", "m"),
        ("ZADD big-zset", ""),
    ] {
        client.run_all((0..parts).step_by(100).map(|start| {
            let pairs: Vec<_> = (start..start + 100)
                .map(|n| format!("{stem}{n} m{n}"))
                .collect();
            format!("{command} {}", pairs.join(" "))
        }));
    }
    call_all(client, &[vec![b"SET", b"big-string", &noise(700_000)]]);
    client.expect("EXPIRE big-zset 20000", "1");
}

/// Sends a file to an empty Redis, as the guide does.
fn load(server: &RedisServer, path: &str) -> Finished {
    let mut command = Command::new("redis-cli");
    command.args(["-p", &server.port.to_string(), "--pipe"]);
    command.stdin(File::open(path).unwrap());
    Process::spawn(command).finish_within(8 * TIMEOUT)
}

fn move_back(node: &Replica) -> RedisServer {
    let server = RedisServer::start(&[]).unwrap();
    let path = path_in(&server.dir, "export");
    let export = node.cli_command(&["export", "--format", "redis", "--output", &path]);
    Process::spawn(export)
        .finish_within(8 * TIMEOUT)
        .expect_code(0);
    load(&server, &path).expect_code(0);
    server
}

#[test]
#[cfg(target_os = "linux")]
fn mixed_keys_arrive_equal_within_bounded_memory_and_go_back() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    let count = number_from("CAUSET_REDIS_KEYS", 3_000);
    fill_mixed(&mut it.old, count);
    fill_large(&mut it.old, count.div_ceil(5).max(2_500));
    for (flags, totals) in [
        (&[][..], format!("{} keys copied", count + 4)),
        (
            &["--delete", "--yes"],
            format!("0 keys copied, {} unchanged", count + 4),
        ),
    ] {
        let mut pass = Process::spawn(it.command(flags));
        let mut peak_kib = 0;
        while pass.exit_status().is_none() {
            let status = fs::read_to_string(format!("/proc/{}/status", pass.pid())).unwrap();
            let line = status
                .lines()
                .find_map(|line| line.strip_circumfix("VmHWM:", "kB"));
            peak_kib = line.map_or(peak_kib, |it| it.trim().parse().unwrap());
            pause();
        }
        println!("{totals}: {} MiB", peak_kib >> 10);
        assert_has(&pass.finish().expect_code(0).stderr, &[&totals]);
        assert!(peak_kib < 200 << 10, "{peak_kib} KiB");
    }
    it.assert_equal();
    assert_equal(it.old, move_back(&it.node).client());
}

#[test]
fn long_lists_and_streams_arrive_in_order_with_their_greatest_ids_and_go_back() {
    let Some(mut it) = Move::start(&[], &[("redis-home", "east=redis/0/")]) else {
        return;
    };
    it.old.run_all((1..=4_500).flat_map(|n| {
        [
            format!("LPUSH jobs {}", n % 70),
            format!("XADD log {n}-0 f {n}"),
        ]
    }));
    call_all(
        &mut it.old,
        &[vec![b"RPUSH", b"jobs", b"", b"\xff", b"null"]],
    );
    it.old.run_all([
        "XDEL log 4500-0",
        "XADD empty MAXLEN 0 7-7 f v",
        "EXPIRE jobs 20000",
    ]);
    it.import(&[], 0);
    it.assert_equal();
    it.old
        .run_all(["LPOP jobs 700", "RPUSH jobs new", "XTRIM log MAXLEN 3000"]);
    assert_has(&it.import(&[], 0), &["2 keys copied, 1 unchanged"]);
    it.assert_equal();

    let back = move_back(&it.node);
    assert_equal(it.old, back.client());
    for mut client in [it.new, back.client()] {
        client.expect_all(&[
            ("XADD log 4500-* f v", "4500-1"),
            ("XADD empty 7-* f v", "7-8"),
        ]);
    }
}

#[test]
fn any_bytes_reach_all_shards_and_go_back() {
    let Some(server) = RedisServer::start(&[]) else {
        return;
    };
    let cluster = redis::sharded(&[]);
    let page = "<p>\"Grüße\"</p>\n".repeat(300);
    let texts = [
        "",
        "5",
        "007",
        "-0",
        "9223372036854775808",
        "null",
        "$z:a",
        "$10000000",
        "\u{ef80}",
        "a/b%2F\r\n\0",
        r#"{"base64":"/w=="}"#,
    ];
    let samples: Vec<&[u8]> = texts
        .iter()
        .map(|it| it.as_bytes())
        .chain([&b"\xff\x80"[..]])
        .collect();
    let scores = ["inf", "-inf", "0.1", "1e300", "5e-324", "1700000000123456"];
    let mut old = server.client();
    for (bytes, score) in samples.into_iter().zip(scores.iter().cycle()) {
        let writes: [Vec<&[u8]>; 7] = [
            vec![b"SET", bytes, bytes],
            vec![b"SET", bytes, bytes, b"EX", b"5000"],
            vec![b"SET", bytes, page.as_bytes()],
            vec![b"HSET", bytes, bytes, b"1"],
            vec![b"HSET", b"hash", bytes, bytes],
            vec![b"SADD", b"set", bytes],
            vec![b"ZADD", b"zset", score.as_bytes(), bytes],
        ];
        for (database, write) in (9..).zip(writes) {
            old = old.select(database);
            call_all(&mut old, &[write]);
        }
    }
    let changes = |client: &mut Client| {
        let info = client.call("INFO persistence").to_string();
        info.lines()
            .find(|it| it.starts_with("rdb_changes"))
            .unwrap()
            .to_owned()
    };
    let before = changes(&mut old);
    cluster[0].cli(&["import", &server.url()]).expect_code(0);
    assert_eq!(changes(&mut old), before);
    // The import has waited for all replicas.
    assert_equal(server.client(), Client::of(&cluster[3]));
    let again = cluster[2].cli(&["import", &server.url()]).expect_code(0);
    assert_has(&again.stderr, &["0 keys copied, 51 unchanged"]);
    cluster[0].create("outside", "1");
    assert_equal(old, move_back(&cluster[1]).client());
}

#[test]
fn keys_that_cannot_be_copied_are_named_and_the_others_arrive() {
    let Some(mut it) = Move::start(&["--databases", "20"], &[("body-max-bytes", "300000")]) else {
        return;
    };
    let long = "n".repeat(2_000);
    fill_large(&mut it.old, 1_000);
    call_all(
        &mut it.old,
        &[vec![b"HSET", b"big-hash", b"large", &noise(400_000)]],
    );
    it.old.run_all([
        &format!("SET {long} 1"),
        "XGROUP CREATE jobs workers $ MKSTREAM",
        "XADD log * a b",
        "XGROUP CREATE log readers 0",
        "SELECT 17",
        "SET high 1",
    ]);
    let named = [
        r#""jobs" in database 0"#,
        r#""log""#,
        "database 17",
        "big-string",
        "big-hash",
    ];
    let messages = it.import(&[], 1);
    assert_has(&messages, &named);
    assert_has(
        &messages,
        &["--body-max-bytes", "3 keys copied, 5 left out"],
    );
    it.new.expect("EXISTS jobs log big-string big-hash", "0");
    it.new.expect(&format!("GET {long}"), "1");
    it.node
        .cli(&["import", &format!("{}/17", it.server.url()), "--into", "3"])
        .expect_code(0);
    it.new.select(3).expect("KEYS *", "[high]");
    let export = it.node.cli(&["export", "--format", "redis"]).expect_code(1);
    assert_has(&export.stderr, &["1 key", "--allow-incomplete"]);
    let export = ["export", "--format", "redis", "--allow-incomplete"];
    let export = it.node.cli(&export).expect_code(0);
    assert_has(&export.stderr, &["will not find 1 key"]);
}

#[test]
fn an_export_that_failed_or_is_cut_off_shows_in_redis() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    it.new.run_all(["SET a 1", "SET b 2"]);
    let whole = it
        .node
        .cli(&["export", "--format", "redis"])
        .expect_code(0)
        .stdout;
    let failed = run(causet(&[
        "export",
        "--format",
        "redis",
        "--node",
        &ports::unused_address(),
    ]));
    let failed = failed.expect_code(1).stdout;
    let cut = &whole[..whole.rfind("*3").unwrap()];
    let path = path_in(&it.server.dir, "export");
    for (text, code, marks) in [(cut, 0, "1"), (&whole, 0, "0"), (&failed, 1, "1")] {
        fs::write(&path, text).unwrap();
        load(&it.server, &path).expect_code(code);
        it.old.expect("EXISTS causet-export-is-incomplete", marks);
    }
}
