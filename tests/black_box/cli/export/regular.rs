//! Regular backups: leaving keys out, and keeping the last few files.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::support::files::{path_in, temp_dir};
use crate::support::process::run_with_input;
use crate::support::{Cluster, Replica, TIMEOUT};

const FIXTURE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/fixtures/export-1-with-scope/backup.jsonl"
);

/// Imports `export` into an empty node. Returns the node's keys, and the command's messages.
fn restored(export: &str) -> (Value, String) {
    let node = Replica::start();
    let output = run_with_input(node.cli_command(&["import"]), export).expect_code(0);
    (node.fetch("/kvs").json()["keys"].clone(), output.stderr)
}

#[test]
fn an_export_records_which_keys_it_leaves_out_and_the_import_says_so() {
    let node = Replica::start();
    for key in ["app:login", "app:cache:1", "%22%C3%A9:1", "other"] {
        node.create(key, "1");
    }
    let scope = [
        "export",
        "--prefix",
        "app:",
        "--prefix",
        "\"é",
        "--exclude",
        "app:cache:",
    ];
    let export = |more: &[&str]| node.cli(&[&scope, more].concat()).expect_code(0);
    for export in [
        &export(&[]).stdout,
        &export(&["-o", "-"]).stdout,
        &fs::read_to_string(FIXTURE).unwrap(),
    ] {
        let (keys, messages) = restored(export);
        assert_eq!(keys, json!(["\"é:1", "app:login"]));
        assert!(
            messages.contains(r#"only the keys under "app:""#),
            "{messages}"
        );
        assert!(
            messages.contains(r#"no keys under "app:cache:""#),
            "{messages}"
        );
    }
    let messages = export(&["--exclude", "cache*"]).stderr;
    assert!(
        messages.contains(r#"no key starts with "cache*""#),
        "{messages}"
    );
    assert!(
        messages.contains("2 keys written, 2 left out"),
        "{messages}"
    );
}

#[test]
fn a_misspelt_prefix_does_not_replace_a_backup() {
    let node = Replica::start();
    node.create("app:login", "1");
    let dir = temp_dir();
    let file = path_in(&dir, "backup.jsonl");
    let export = |prefix| node.cli(&["export", "--prefix", prefix, "--output", &file]);
    export("app:").expect_code(0);
    let backup = fs::read_to_string(&file).unwrap();
    let messages = export("app/").expect_code(1).stderr;
    assert!(messages.contains("leave out every key"), "{messages}");
    assert_eq!(fs::read_to_string(&file).unwrap(), backup);
}

#[test]
fn a_directory_keeps_the_last_exports_and_the_last_one_from_before_an_outage() {
    let mut cluster = Cluster::start(2);
    cluster[0].create("k", "1");
    let dir = temp_dir();
    let mut files = vec![path_in(&dir, "causet-by-hand.jsonl")];
    fs::write(&files[0], "").unwrap();
    let export =
        |node: &Replica| node.cli(&["export", "--directory", &path_in(&dir, ""), "--keep", "2"]);
    let new_file = |node: &Replica| export(node).expect_code(0).stdout.trim().to_owned();
    files.extend((0..2).map(|_| new_file(&cluster[0])));
    let misspelt = [
        "export",
        "--directory",
        &path_in(&dir, ""),
        "--keep",
        "1",
        "--prefix",
        "typo",
    ];
    cluster[0].cli(&misspelt).expect_code(0);
    cluster[1].kill();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    files.extend((0..3).map(|_| new_file(&cluster[0])));
    cluster[0].kill();
    export(&cluster[0]).expect_code(1);

    let exist: Vec<bool> = files.iter().map(|it| Path::new(it).exists()).collect();
    assert_eq!(exist, [true, false, true, false, true, true]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 4);
    assert!(files[5].ends_with("-partial.jsonl"), "{files:?}");
    assert_eq!(
        restored(&fs::read_to_string(&files[5]).unwrap()).0,
        json!(["k"])
    );
}

#[test]
fn the_last_export_stays_if_the_whole_cluster_has_lost_its_data() {
    let [data, backups] = [(); 2].map(|()| temp_dir());
    let directory = path_in(&data, "data");
    let builder = Replica::builder().settings(&[("data-dir", &directory)]);
    let mut node = builder.start();
    let export = |node: &Replica, key| {
        node.create(key, "1");
        let arguments = ["export", "--directory", &path_in(&backups, ""), "--keep=1"];
        node.cli(&arguments).expect_code(0)
    };
    export(&node, "first");
    node.stop();
    node.restart();
    node.await_ready();
    let good = export(&node, "second").stdout;
    assert_eq!(fs::read_dir(backups.path()).unwrap().count(), 1);

    node.stop();
    fs::remove_dir_all(&directory).unwrap();
    node.restart();
    node.await_ready();
    let kept = good.trim().replace(".jsonl", "-before-loss.jsonl");
    assert!(export(&node, "third").stderr.contains(&kept));
    assert!(!export(&node, "fourth").stderr.contains("warning"));
    assert_eq!(fs::read_dir(backups.path()).unwrap().count(), 2);
    let keys = restored(&fs::read_to_string(kept).unwrap()).0;
    assert_eq!(keys, json!(["first", "second"]));
}
