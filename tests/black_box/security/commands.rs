//! The client commands against a cluster with a secret, TLS and tokens.

use std::fs;
use std::process::Command;

use rcgen::CertificateParams;
use serde_json::Value;

use crate::support::process::{COMMAND_TIMEOUT, run_with_input};
use crate::support::workloads::{
    BENCH_FLAG, VERIFY_FLAGS, VERIFY_STARTED, finish_bench, finish_verify, key_requests,
};
use crate::support::{Cluster, Credentials, Finished, Process, Replica, TIMEOUT, eventually, run};

fn command_as(token: &str, replica: &Replica, arguments: &[&str]) -> Command {
    let mut command = replica.cli_command(arguments);
    command.env("CAUSET_TOKEN", token);
    command
}

#[track_caller]
fn assert_says(output: &Finished, text: &str) {
    let says = output.stdout.contains(text) || output.stderr.contains(text);
    assert!(says, "{text:?} is missing in {output:?}");
}

/// Repeats `causet status` until it exits with `code` and prints `text`.
#[track_caller]
fn await_status(token: &str, replica: &Replica, code: i32, text: &str) -> Finished {
    eventually(COMMAND_TIMEOUT, text, || {
        let output = run(command_as(token, replica, &["status"]));
        let is_met = output.code == Some(code) && output.stdout.contains(text);
        if is_met { Ok(output) } else { Err(output) }
    })
}

#[test]
fn every_command_works_in_a_secured_sharded_cluster_with_the_grants_that_it_documents() {
    let credentials = Credentials::new();
    let writer = credentials.add_token("writer", &["--write", "app/"]);
    let reader = credentials.add_token("reader", &["--read", "app/"]);
    let monitor = credentials.add_token("monitor", &["--monitor"]);
    let admin = credentials.add_token("admin", &["--admin"]);
    let verifier = credentials.add_token("verifier", &["--read", "verify-", "--write", "verify-"]);
    let cluster = Cluster::with_settings(4, &credentials.settings());
    let session = credentials.path("session");
    let backup = credentials.path("backup");
    let succeed = |token: &str, arguments: &[&str]| {
        let mut command = command_as(token, &cluster[0], arguments);
        command.env("CAUSET_SESSION", &session);
        let output = run(command).expect_code(0);
        assert!(!output.stderr.contains("warning"), "{output:?}");
        output.stdout
    };

    succeed(&admin, &["reshard", "2"]);
    let keys: Vec<String> = (0..8).map(|number| format!("app/{number}")).collect();
    for key in &keys {
        succeed(&writer, &["put", key, "1"]);
    }
    assert_eq!(succeed(&reader, &["get", "app/3"]), "1\n");
    succeed(&admin, &["export", "--output", &backup]);
    succeed(&writer, &["delete", "app/3"]);
    assert_eq!(succeed(&reader, &["list", "app/"]).lines().count(), 7);
    succeed(&writer, &["import", "--dry-run", &backup]);
    succeed(&writer, &["import", &backup]);
    assert_eq!(succeed(&admin, &["export"]).lines().count(), keys.len());

    let status = await_status(&monitor, &cluster[0], 0, "are up and agree\n\n");
    assert_eq!(status.stdout.matches(" 3/3 ").count(), 4, "{status:?}");
    let json = succeed(&monitor, &["status", "--json"]);
    assert_eq!(json.matches(r#""encrypted":true"#).count(), 12, "{json}");
    assert_eq!(succeed(&monitor, &["view"]).lines().count(), 4);

    let nodes = cluster
        .iter()
        .map(Replica::url)
        .collect::<Vec<_>>()
        .join(",");
    let mut verify = command_as(
        &verifier,
        &cluster[0],
        &["verify", "--keys=8", "--nodes", &nodes],
    );
    verify.args(VERIFY_FLAGS);
    let report = finish_verify(Process::spawn(verify), 200, || key_requests(cluster.iter()));
    let report = report.expect_code(0);
    assert!(!report.stderr.contains("warning"), "{report:?}");
    assert!(!report.stdout.contains("not tested"), "{report:?}");

    let shards: Value = serde_json::from_str(&succeed(&monitor, &["shards", "--json"])).unwrap();
    let members = shards["shards"][1]["members"].as_array().unwrap().iter();
    let mut members = members.filter_map(Value::as_str);
    let member = members.find(|it| *it != cluster[0].name()).unwrap();
    succeed(&admin, &["add-member", "s1", member]);
    succeed(&admin, &["view", "remove", member]);
    succeed(&admin, &["view", "add", member]);
    succeed(&admin, &["forget", member, "--yes"]);
}

#[test]
fn bench_stays_within_the_prefix_of_its_token() {
    let credentials = Credentials::new();
    let own = credentials.add_token("own", &["--read", "bench-", "--write", "bench-"]);
    let app = credentials.add_token("app", &["--read", "app/", "--write", "app/"]);
    let reader = credentials.add_token("reader", &["--read", "bench-"]);
    let replica = Replica::builder().settings(&credentials.settings()).start();
    let spawn = |token: &str, flags: &[&str]| {
        let common = [
            "bench",
            BENCH_FLAG,
            "--warmup=0",
            "--keys=9",
            "--connections=2",
        ];
        Process::spawn(command_as(token, &replica, &[&common, flags].concat()))
    };
    for (token, flags) in [(&own, &[][..]), (&app, &["--prefix=app/bench/"])] {
        let output = finish_bench(spawn(token, flags), 50, || key_requests([&replica]));
        assert_says(&output, " 0 failed");
    }
    let bench = |token: &str, flags: &[&str]| spawn(token, flags).finish();
    assert_says(&bench(&app, &[]).expect_code(1), "or a --prefix that");
    for flags in [&[][..], &["--no-fill", "--reads=0"]] {
        let output = bench(&reader, flags).expect_code(1);
        assert_says(&output, "write grant");
        assert!(!output.stderr.contains("may remain"), "{output:?}");
    }
    assert_eq!(replica.cli(&["list"]).expect_code(0).stdout, "");
}

#[test]
fn a_member_that_denies_a_command_is_not_called_down() {
    let credentials = Credentials::new();
    let other = Credentials::new();
    let token = credentials.token();
    fs::copy(credentials.tokens_file(), other.tokens_file()).unwrap();
    fs::copy(credentials.token_file(), other.token_file()).unwrap();
    fs::copy(&credentials.ca_file, &other.ca_file).unwrap();
    other.set_secrets(&[&credentials.secret]);
    other.set_certificate(&credentials.authority.issue());
    let builders = [&credentials, &other, &other, &other]
        .map(|files| Replica::builder().settings(&files.settings()));
    let cluster = Cluster::spawn(builders.into());
    cluster.await_ready();
    cluster.await_links(TIMEOUT);
    cluster[0].cli(&["reshard", "2"]).expect_code(0);

    let names = CertificateParams::new(["db.test".to_owned()]).unwrap();
    other.set_certificate(&credentials.authority.issue_with(names));
    let status = eventually(COMMAND_TIMEOUT, "no certificate has the address", || {
        let status = await_status(token, &cluster[0], 0, "does not list that address");
        let warning = status.stdout.lines().nth(1).unwrap_or_default();
        let names_all = cluster
            .iter()
            .skip(1)
            .all(|it| warning.contains(&it.name()));
        if names_all { Ok(status) } else { Err(status) }
    });
    assert_says(&status, "well: 4 of 4 replicas are up");
    let nodes = format!("{},{}", cluster[0].url(), cluster[1].url());
    for arguments in [&["export"][..], &["verify", "--nodes", &nodes]] {
        let output = cluster[0].cli(arguments).expect_code(1);
        assert_says(&output, "certificate is not valid for 127.0.0.1");
        assert!(!output.stderr.contains("down"), "{output:?}");
    }

    other.set_certificate(&credentials.authority.issue());
    let newer = credentials.add_token("newer", &["--monitor"]);
    let status = await_status(&newer, &cluster[0], 1, "CAUSET_TOKEN is unknown");
    assert_eq!(status.stdout.matches(" up ").count(), 4, "{status:?}");

    let lines = fs::read_to_string(credentials.tokens_file()).unwrap();
    fs::write(credentials.tokens_file(), lines + "damaged\n").unwrap();
    await_status(token, &cluster[0], 1, "the tokens file of");
}

#[test]
fn an_import_lists_the_entries_outside_the_prefix_of_a_token_that_may_only_write() {
    let credentials = Credentials::new();
    let token = credentials.add_token("writer", &["--write", "app/"]);
    let settings = [
        credentials.settings(),
        vec![("body-max-bytes", "4096"), ("key-max-chars", "20")],
    ]
    .concat();
    let replica = Replica::builder().settings(&settings).start();
    // The replica breaks off a PUT of this size before the import has sent all of it.
    let large = "x".repeat(2 << 20);
    let long = format!("app/{}", "k".repeat(20));
    let entries = [
        ("app/a", ""),
        ("ap", ""),
        (&long, ""),
        ("app/b", &large),
        ("b", &large),
    ];
    let lines = entries.map(|(key, value)| format!(r#"{{"key":"{key}","value":"{value}"}}"#));
    for (arguments, keys) in [(&["import", "--dry-run"][..], ""), (&["import"], "app/a\n")] {
        let command = command_as(&token, &replica, arguments);
        let output = run_with_input(command, &lines.join("\n")).expect_code(1);
        for text in [
            r#"line 2: key "ap": the token does not grant write"#,
            "Key is too long: it has 24 characters",
            r#"line 4: key "app/b": Value is too large"#,
            r#"line 5: key "b": the token does not grant write"#,
            "4 lines refused",
        ] {
            assert_says(&output, text);
        }
        assert_eq!(replica.cli(&["list"]).stdout, keys);
    }
}

#[test]
fn a_token_that_is_removed_during_verify_makes_the_run_inconclusive() {
    let credentials = Credentials::new();
    let token = credentials.add_token("brief", &["--read", "verify-", "--write", "verify-"]);
    let replica = Replica::builder().settings(&credentials.settings()).start();
    let arguments = ["verify", "--seconds=600", "--rate=30", "--clients=2"];
    let verify = Process::spawn(command_as(&token, &replica, &arguments));
    verify.await_stderr_line(VERIFY_STARTED);
    credentials.remove_token("brief");
    let output = verify.finish().expect_code(1);
    let line = output.last_stderr_line();
    assert!(line.starts_with("causet: inconclusive: cannot use") && line.contains("unknown"));
    assert!(!output.stdout.contains("BROKEN"), "{output:?}");
}
