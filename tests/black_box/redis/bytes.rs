//! Strings are raw bytes, and large ones are compressed if that saves a quarter.

use super::story::{EAST, Story};
use crate::operations::reshard_data::reshard;
use crate::support::directories::segments;
use crate::support::files::{path_in, temp_dir};
use crate::support::outages::{await_caught_up, stored};
use crate::support::process::run_with_input;
use crate::support::redis::{self, COMPRESSED_MIN_BYTES, Client, DATABASES, TwoSites, noise};
use crate::support::{Cluster, Replica, TIMEOUT, slots};

/// The ways to store a value, each with its database. `K` is the key, and `V` the value.
const WRITES: [(u8, &str); 7] = [
    (0, "SET K V"),
    (0, "SETEX K 1000 V"),
    (0, "SETEX K 1000 old; SET K V KEEPTTL"),
    (0, "SET K old; SETEX K 1000 V"),
    (0, "MSET K V; EXPIRE K 1000"),
    (0, "SETEX from 1000 V; RENAME from K"),
    (1, "SETEX K 1000 V"),
];

fn page(bytes: usize) -> Vec<u8> {
    let rows = (0..).flat_map(|it| format!("<li class=\"row\">€ {it}</li>\n").into_bytes());
    rows.take(bytes).collect()
}

/// Returns values at the edges of compression, and values that resemble a stored form.
fn samples() -> Vec<Vec<u8>> {
    let lookalikes: [&[u8]; 10] = [
        b"",
        b"5",
        b"-0",
        b"9223372036854775808",
        b"null",
        br#""a""#,
        br#"["a"]"#,
        br#"{"$10000000":"a"}"#,
        br#"{"base64":"gGE="}"#,
        // A Zstandard frame that holds `a`.
        b"\x28\xb5\x2f\xfd\x20\x01\x09\x00\x00a",
    ];
    let mut samples = Vec::from(lookalikes.map(Vec::from));
    samples.extend([256, 4_096].map(|size| (0..=u8::MAX).cycle().take(size).collect::<Vec<_>>()));
    for size in (COMPRESSED_MIN_BYTES - 1..=COMPRESSED_MIN_BYTES + 1).chain([65_536, 131_073]) {
        samples.extend([page(size), noise(size), vec![0; size]]);
    }
    samples.push(vec![b'x'; 1_100_000]);
    samples
}

#[track_caller]
fn write(client: &mut Client, commands: &str, key: &str, value: &[u8]) {
    for command in commands.split("; ") {
        let arguments = command.split(' ').map(|word| match word {
            "K" => key.as_bytes(),
            "V" => value,
            _ => word.as_bytes(),
        });
        let reply = client.try_call(&arguments.collect::<Vec<_>>()).unwrap();
        assert_eq!(reply.code(), None, "{command} for {key}: {reply:?}");
    }
}

fn write_all(node: &Replica, values: &[Vec<u8>]) {
    for (way, (database, commands)) in WRITES.into_iter().enumerate() {
        let mut client = Client::of(node).select(database);
        for (index, value) in values.iter().enumerate() {
            write(&mut client, commands, &format!("{way}:{index}"), value);
        }
    }
}

#[track_caller]
fn assert_has_all(node: &Replica, values: &[Vec<u8>]) {
    for (way, (database, _)) in WRITES.into_iter().enumerate() {
        let mut client = Client::of(node).select(database);
        for (index, value) in values.iter().enumerate() {
            let key = format!("{way}:{index}");
            let replies =
                client.pipeline(["GET", "STRLEN", "MGET", "TYPE"].map(|it| format!("{it} {key}")));
            for found in [&replies[0], &replies[2].items()[0]] {
                let is_intact = found.bytes() == value;
                assert!(is_intact, "{key}: {found:?}");
            }
            assert_eq!(replies[1].to_string(), value.len().to_string(), "{key}");
            assert_eq!(replies[3].to_string(), "string", "{key}");
        }
    }
}

#[test]
fn a_string_may_begin_with_any_byte() {
    let sites = TwoSites::with_settings(&[]);
    let values: Vec<_> = (0..=u8::MAX)
        .map(|byte| vec![byte; 1 + usize::from(byte % 3)])
        .collect();
    write_all(&sites.cluster[0], &values);
    sites.cluster.await_convergence(TIMEOUT);
    assert_has_all(&sites.cluster[1], &values);
}

#[test]
fn bytes_survive_forwarding_and_a_reshard() {
    slots::HEAVY.take_slot();
    let cluster = redis::sharded(DATABASES);
    let values = samples();
    write_all(&cluster[0], &values);
    cluster.await_convergence(TIMEOUT);
    assert_has_all(&cluster[3], &values);
    reshard(&cluster[0], 1).expect_status(200);
    cluster.await_convergence(TIMEOUT);
    assert_has_all(&cluster[2], &values);
}

#[test]
fn bytes_survive_a_push_between_zones_a_restart_from_disk_and_a_repair() {
    slots::HEAVY.take_slot();
    let dir = temp_dir();
    let mut cluster = Cluster::spawn(vec![
        redis::site_node("east", DATABASES).settings(&[("zone", "east")]),
        redis::site_node("west", DATABASES)
            .settings(&[("zone", "west"), ("data-dir", &path_in(&dir, "data"))]),
    ]);
    cluster.await_connected();
    let values = samples();
    write_all(&cluster[0], &values);
    cluster.await_convergence(TIMEOUT);
    assert!(
        cluster[1]
            .metrics()
            .sum(&["causet_peer_messages_malformed_total"])
            < 1.0
    );
    cluster.stop_all();
    cluster[1].restart();
    cluster[1].await_ready();
    assert_has_all(&cluster[1], &values);
    cluster[0].rejoin();
    await_caught_up(&cluster[0]);
    assert_has_all(&cluster[0], &values);
}

#[test]
fn the_store_counts_a_string_as_compressed_only_from_2_kib_and_if_that_saves_a_quarter() {
    let node = redis::node(DATABASES).start();
    let padded = |random: usize| [noise(random), vec![0; 100_000 - random]].concat();
    let cases = [
        (vec![b'"'; COMPRESSED_MIN_BYTES - 1], 1_500..3_500),
        (vec![b'"'; COMPRESSED_MIN_BYTES], 0..1_500),
        (page(100_000), 0..25_000),
        ([vec![0x80], page(100_000)].concat(), 0..25_000),
        (padded(65_000), 60_000..85_000),
        (padded(80_000), 99_000..120_000),
        (noise(100_000), 99_000..120_000),
    ];
    for (database, commands) in [(0, "SETEX K 1000 V"), (1, "SET K V"), (2, "MSET K V")] {
        let mut client = Client::of(&node).select(database);
        for (index, (value, expected)) in cases.iter().enumerate() {
            let before = stored(&node, "bytes");
            write(&mut client, commands, &index.to_string(), value);
            let added = stored(&node, "bytes").saturating_sub(before);
            assert!(
                expected.contains(&added),
                "{commands}, case {index}: {added}"
            );
        }
    }
}

#[test]
fn a_page_is_logged_compressed_even_as_the_first_write_of_a_node() {
    let dir = temp_dir();
    let data = path_in(&dir, "data");
    let mut node = redis::node(&[("data-dir", &data)]).start();
    write(
        &mut Client::of(&node),
        "SETEX K 1000 V",
        "k",
        &page(1_000_000),
    );
    node.stop();
    let logged: u64 = segments(&data)
        .iter()
        .map(|it| it.metadata().unwrap().len())
        .sum();
    assert!(logged < 250_000, "{logged}");
}

#[test]
fn a_page_is_sent_compressed_within_a_zone() {
    let mut story = Story::at(TwoSites::with_settings(&[]), 0);
    let value = page(1_000_000);
    story.sites.proxy.record();
    write(&mut story.clients[EAST], "SETEX K 1000 V", "k", &value);
    let sent = story.settle().sites.proxy.take_recording().concat().len();
    assert!(sent < 250_000, "{sent}");
}

#[test]
fn equal_bytes_are_a_touch_whether_they_are_stored_compressed_or_as_json() {
    let text = "x".repeat(5_000);
    let mut story = Story::in_database(0);
    story.sites.cluster[EAST].create("redis%2F0%2Fjson", &format!(r#""{text}""#));
    story
        .east(&format!("EXPIRE json 1000; SETEX raw 1000 {text}"))
        .cut()
        .east("SETEX json 1000 changed; SETEX raw 1000 changed")
        .west(&format!("SETEX json 2000 {text}; SETEX raw 2000 {text}"))
        .heal()
        .expect("MGET json raw", "[changed changed]");
}

const SMALL: &[(&str, &str)] = &[("store-max-bytes", "300000"), ("body-max-bytes", "50000")];

#[test]
fn an_export_of_compressed_strings_fits_into_a_store_as_large_as_its_source() {
    let [source, restored] = [(); 2].map(|()| redis::node(SMALL).start());
    let page = page(20_000);
    let mut client = Client::of(&source);
    for number in 0..40 {
        write(&mut client, "SETEX K 1000 V", &number.to_string(), &page);
    }
    let export = source.cli(&["export"]).expect_code(0).stdout;
    run_with_input(restored.cli_command(&["import", "-"]), &export).expect_code(0);
    let mut client = Client::of(&restored);
    client.expect("DBSIZE", "40");
    assert!(client.call("GET 39").bytes() == page);
}

#[test]
fn a_full_store_takes_the_touches_and_equally_large_saves_of_all_its_sessions() {
    let node = redis::node(SMALL).start();
    let mut client = Client::of(&node);
    let is_stored = |it: &u32| {
        client
            .call(&format!("SETEX s{it} 1000 old"))
            .code()
            .is_none()
    };
    let count = (0..10_000).take_while(is_stored).count();
    assert!((500..10_000).contains(&count), "{count}");
    client.run_all((0..count).map(|it| match it % 2 {
        0 => format!("EXPIRE s{it} 2000"),
        _ => format!("SETEX s{it} 2000 new"),
    }));
}
