//! `--dry-run` tells whether a move will work.

use std::fs;

use super::{Move, assert_has, call_all, fill_mixed};
use crate::redis::queues::two_sites;
use crate::redis::reference::RedisServer;
use crate::support::files::{path_in, temp_dir};
use crate::support::process::run;
use crate::support::redis::{self, Client};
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
                r#"0 = "sessions""#,
                "256 MiB for each node",
                "by ZREM",
                "by RENAME",
                "by LRANGE and LTRIM",
                "not checked",
            ],
        );
    }
    client.expect("HINCRBY h f 1", "1");
    assert_has(&check(0), &["HINCRBY"]);
    client.run_all(["LPUSH jobs a b", "RPOP jobs"]);
    assert_has(&check(0), &[r#"0 = "queue:east""#]);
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

/// Returns the report of a dry run without a cluster that finds no obstacle.
fn report_on(url: &str) -> String {
    let node = ports::unused_address();
    let check = run(causet(&["import", url, "--dry-run", "--node", &node]));
    check.expect_code(0).stdout
}

#[test]
fn it_names_what_the_source_does_not_let_it_examine() {
    let Some(server) = RedisServer::start(&[]) else {
        return;
    };
    server.client().run_all([
        "XADD log * f v",
        "ACL SETUSER reader on >secret ~* +@read +info +select -xinfo",
        "CONFIG RESETSTAT",
    ]);
    let report = report_on(&format!("redis://reader:secret@127.0.0.1:{}", server.port));
    assert_has(
        &report,
        &[
            "\nWarnings\n",
            "not examined: keyspace events",
            "not examined: the consumer groups",
        ],
    );
    server.client().run_all(["DEL log", "CONFIG RESETSTAT"]);
    let report = report_on(&server.url());
    assert!(!report.contains("Warnings"), "{report}");
}

#[test]
fn nodes_with_the_advised_flags_take_logins_in_a_full_store_and_hand_out_jobs() {
    let Some(server) =
        RedisServer::start(&["--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru"])
    else {
        return;
    };
    server.client().run_all([
        "SET session:ann 1 NX EX 5000",
        "SET page:1 text",
        "SELECT 2",
        "LPUSH jobs a b",
        "RPOP jobs",
    ]);
    let report = report_on(&server.url());
    assert_has(&report, &["evict nothing from database 2"]);
    let (_, rest) = report.split_once("\nFlags\n").unwrap();
    let words: Vec<_> = rest.lines().next().unwrap().split_whitespace().collect();
    let cluster = redis::site_of(["a", "b"].map(|name| {
        // Only the port and the place of the directory differ, and the store is small.
        let mut node = redis::node(&[]).variables(&[
            ("CAUSET_STORE_MAX_BYTES", "4mb"),
            ("CAUSET_BODY_MAX_BYTES", "300k"),
        ]);
        for pair in words.chunks(2) {
            node = match pair[0].strip_prefix("--").unwrap() {
                "redis-port" => node,
                "data-dir" => node.settings(&[("data-dir", &path_in(&server.dir, name))]),
                flag => node.settings(&[(flag, pair[1])]),
            };
        }
        node
    }));
    let home = &cluster[redis::await_home(&cluster)];
    let report = home.cli(&["import", &server.url(), "--dry-run"]);
    let report = report.expect_code(0).stdout;
    assert!(!report.contains("the cluster "), "{report}");
    home.cli(&["import", &server.url()]).expect_code(0);

    let mut client = Client::of(home);
    client.expect("GET session:ann", "1");
    client.fill("page:", 300, 30_000);
    client.expect("SET session:bob new NX EX 5000", "OK");
    client.expect("SET session:bob saved EX 5000", "OK");
    client.expect("GET session:bob", "saved");
    client.select(2).expect("RPOP jobs", "b");
}

#[test]
fn the_advised_lines_fit_the_file_of_init_and_cover_queues_in_sorted_sets() {
    let Some(server) = RedisServer::start(&[]) else {
        return;
    };
    let mut client = server.client();
    client.run_all(["ZADD scores 1 ann", "SELECT 2", "ZADD arq:queue 1 job"]);
    call_all(&mut client, &[vec![b"SET", b"large", &vec![b'x'; 9 << 20]]]);
    let report = report_on(&server.url());
    let (_, rest) = report.split_once("\nLines for causet.toml\n").unwrap();
    let advised = rest.split("\n\n").next().unwrap();
    let (limits, table) = advised.split_once("[redis-db]").unwrap();

    let dir = temp_dir();
    let in_dir = |arguments: &str| {
        let mut command = causet(&arguments.split(' ').collect::<Vec<_>>());
        command.current_dir(dir.path());
        run(command).expect_code(0).stdout
    };
    in_dir("init --region west=w.invalid --region east=e.invalid");
    let path = path_in(&dir, "causet.toml");
    let written = fs::read_to_string(&path).unwrap();
    let (kept, _) = written.split_once("\n[redis-db]").unwrap();
    fs::write(&path, format!("{limits}\n{kept}\n[redis-db]{table}\n")).unwrap();
    assert_has(
        &in_dir("replica --check --config causet.toml --socket-address w.invalid:8090"),
        &[r#"redis-db = "2=queue:east""#, "body-max-bytes"],
    );
}

#[test]
fn an_empty_queue_is_found_by_its_worker_or_named_as_possible() {
    let Some(server) = RedisServer::start(&[]) else {
        return;
    };
    server.client().select(1).run_all(["LPUSH log a"]);
    let mut worker = server.client().select(5);
    worker.run_all(["SADD queues default", "LPUSH default a", "BRPOP default 1"]);
    server.client().select(6).run_all(["SADD queues other"]);
    assert_has(
        &report_on(&server.url()),
        &[
            "--redis-db 1=queue:east,5=queue:east",
            "if there is one in database 6",
        ],
    );
}

#[test]
fn it_warns_of_a_running_cluster_that_lacks_the_advised_flags() {
    let Some(server) =
        RedisServer::start(&["--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru"])
    else {
        return;
    };
    server.client().expect("SET session:ann 1", "OK");
    let node = redis::node(&[]).start();
    let check = node.cli(&["import", &server.url(), "--dry-run"]);
    assert_has(&check.expect_code(0).stdout, &["but the cluster does not"]);
}

#[test]
fn it_warns_if_a_running_cluster_would_refuse_the_pops_or_evict_the_sessions() {
    let Some(server) = RedisServer::start(&[]) else {
        return;
    };
    server
        .client()
        .run_all(["RPUSH jobs a b", "SELECT 1", "SETEX session 900 ann"]);
    assert_has(&report_on(&server.url()), &["has counted no pop"]);
    server.client().expect("LPOP jobs", "a");
    let settings = [("evict", "redis/1/"), ("redis-home", "east=redis/2/")];
    let clusters = [
        (two_sites(&settings), true),
        (redis::site(1, &settings), false),
    ];
    for (cluster, refuses_pops) in clusters {
        let check = cluster[0].cli(&["import", &server.url(), "--dry-run"]);
        let report = check.expect_code(0).stdout;
        assert_has(&report, &["evicts from database 1, which"]);
        assert_eq!(
            report.contains("do not cover database 0"),
            refuses_pops,
            "{report}"
        );
    }
}
