//! Nodes whose secrets differ, or change while they run.

use std::fs;

use causet::core::wire::link::FORWARD_MAX_BYTES;

use crate::support::cluster::Cluster;
use crate::support::credentials::{Credentials, new_secret};
use crate::support::files::{path_in, read_files, temp_dir};
use crate::support::process::{causet, run};
use crate::support::waiting::{TIMEOUT, now, until};
use crate::support::{Metadata, Replica, ports};

#[track_caller]
fn await_log(replica: &Replica, text: &str, count: usize) {
    until(TIMEOUT, text, || {
        replica.log().matches(text).count() >= count
    });
}

fn refusals(replica: &Replica, reason: &str) -> f64 {
    let series = format!("causet_handshakes_failed_total{{reason=\"{reason}\"}}");
    replica.metrics().value(&series).unwrap()
}

/// Guards against accepting a wrong secret or a removed one, and against a refused peer that
/// redials without a pause or floods the log.
#[test]
fn an_empty_node_without_the_secret_stays_not_ready_and_both_sides_say_why() {
    let right = Credentials::new();
    let wrong = Credentials::new();
    let start = now();
    let holder = Replica::builder()
        .settings(&right.secret_settings())
        .start();
    let plain_holder = Replica::start();
    let written = holder.create("k", "1");
    let join = |peer: &Replica, settings: &[(&str, &str)]| {
        let builder = Replica::builder().view(peer.name());
        builder.settings(settings).spawn()
    };
    // The first entry is a secret, so the node must not use its `none` to connect.
    wrong.set_secrets(&[&wrong.secret, "none"]);
    let settings = wrong.secret_settings();
    let cases = [
        (
            &holder,
            join(&holder, &settings),
            "unknown_secret",
            "is not in",
        ),
        (&holder, join(&holder, &[]), "secret_required", "requires"),
        (
            &plain_holder,
            join(&plain_holder, &settings),
            "no_secret",
            "has none",
        ),
    ];
    for (peer, refused, reason, cause) in &cases {
        // The third dial comes after the 3 s for which an empty node waits for a connection.
        until(TIMEOUT, reason, || refusals(peer, reason) >= 3.0);
        assert!(refusals(peer, reason) <= 1.0 + start.elapsed().as_secs_f64());
        let ready = refused.fetch("/ready").expect_status(503);
        assert!(ready.text().contains("secret") && ready.text().contains(&peer.name()));
        refused.get("k", &Metadata::none()).expect_status(503);
        for log in [peer.log(), refused.log()] {
            assert_eq!(log.matches(cause).count(), 1, "{cause}: {log}");
        }
        assert_eq!(peer.view(), [peer.name()]);
    }

    let corrected = &cases[0].1;
    wrong.set_secrets(&[&right.secret]);
    corrected.await_ready();
    corrected.get_waiting("k", &written).expect_status(200);
    corrected.await_gauge("causet_link_encrypted", 1);

    right.set_secrets(&[&new_secret()]);
    await_log(&holder, "its entry was removed", 1);
    await_log(corrected, "does not share this node's cluster secret: ", 2);
    corrected.await_gauge("causet_link_encrypted", 0);
}

#[test]
fn links_and_pools_leave_the_first_entry_when_it_changes_and_no_link_breaks() {
    let credentials = Credentials::new();
    let a = credentials.secret.as_str();
    let b = &new_secret();
    credentials.set_secrets(&["none", a]);
    let mut settings = credentials.secret_settings();
    settings.push(("shard-count", "2"));
    let cluster = Cluster::with_settings(4, &settings);
    let total = |word: &str| -> f64 {
        let sums = cluster.iter().map(|it| it.metrics().sum(&[word]));
        sums.sum()
    };
    let pooled = |replica: &Replica| {
        replica
            .metrics()
            .value(r#"causet_connections{kind="peer"}"#)
    };
    let needs_call = format!("{:?}", "v".repeat(FORWARD_MAX_BYTES));
    let breaks = total("link_breaks");
    let mut moves = 0;
    for list in [[a, "none"], [a, b], [b, a]] {
        for (number, replica) in (0..16).zip(cluster.iter().cycle()) {
            let written = replica.put(&format!("k{number}"), &needs_call, &Metadata::none());
            assert!(written.status < 300, "{written:?}");
        }
        cluster.await_convergence(TIMEOUT);
        assert!(cluster.iter().any(|it| pooled(it) > Some(0.0)));
        credentials.set_secrets(&list);
        if list == [a, b] {
            cluster.iter().for_each(|it| await_log(it, "reloaded", 2));
            continue;
        }
        moves += 3;
        cluster
            .iter()
            .for_each(|it| await_log(it, "has moved to", moves));
        until(TIMEOUT, "the idle connections for calls are closed", || {
            cluster.iter().all(|it| pooled(it) == Some(0.0))
        });
        for replica in cluster.iter() {
            replica.await_gauge("causet_link_encrypted", 3);
        }
    }
    credentials.set_secrets(&[b]);
    cluster.iter().for_each(|it| await_log(it, "reloaded", 4));
    let entries = |replica: &Replica| {
        let metrics = replica.fetch("/metrics");
        let lines = metrics.text().lines().map(str::to_owned);
        let series: Vec<_> = lines
            .filter(|it| it.starts_with("causet_secrets"))
            .collect();
        assert!(series.len() == 1 && !series[0].contains(','), "{series:?}");
        series
    };
    assert_eq!(entries(&cluster[0]), entries(&cluster[1]));
    cluster[0].create("last", "1");
    cluster.await_convergence(TIMEOUT);
    assert_eq!(
        (total("link_breaks"), total("handshakes_failed")),
        (breaks, 0.0)
    );
}

/// The second node has no credentials, so the checks cannot depend on any.
#[test]
fn a_secured_node_still_defends_its_address_and_its_data_directory() {
    let credentials = Credentials::new();
    let directory = temp_dir();
    let [original, copy] = ["original", "copy"].map(|name| path_in(&directory, name));
    let mut settings = credentials.settings();
    settings.push(("data-dir", &original));
    let replica = Replica::builder().settings(&settings).start();
    replica.create("k", "1");
    replica.freeze();
    fs::create_dir(&copy).unwrap();
    for (name, contents) in read_files(original.as_ref()) {
        fs::write(format!("{copy}/{name}"), contents).unwrap();
    }
    replica.thaw();
    for (address, flags, cause) in [
        (
            replica.name(),
            ["--listen", "127.0.0.9"],
            "held by another replica",
        ),
        (
            ports::unused_address(),
            ["--data-dir", &copy],
            "belongs to the replica",
        ),
    ] {
        let mut command = causet(&["replica"]);
        command.args(flags).env("SOCKET_ADDRESS", address);
        let stderr = run(command).expect_code(1).stderr;
        assert!(stderr.contains(cause), "{stderr}");
    }
}

/// Guards against an obscure error for a bad secret file.
#[test]
fn a_bad_secret_file_stops_the_start_with_its_name_its_line_and_the_cause() {
    let credentials = Credentials::new();
    credentials.set_secrets(&["\u{feff}# secrets\r", &credentials.secret, "hunter2\r"]);
    let mut command = causet(&["replica", "--cluster-secret-file", &credentials.secret_file]);
    command.env("SOCKET_ADDRESS", ports::unused_address());
    let stderr = run(command).expect_code(2).stderr;
    let place = format!(
        "--cluster-secret-file {}, line 3: ",
        credentials.secret_file
    );
    assert!(
        stderr.contains(&place) && stderr.contains("never a password"),
        "{stderr}"
    );
    assert!(!stderr.contains("hunter2") && !stderr.contains(&credentials.secret));
}
