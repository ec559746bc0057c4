//! `causet export --output`: the markers, the atomic replacement, and paths that are no plain
//! files.

use std::fs;
use std::os::unix::fs::{FileTypeExt, PermissionsExt, symlink};

use serde_json::json;
use xxhash_rust::xxh3::xxh3_128;

use super::{entries, failure};
use crate::support::files::{path_in, read_files, temp_dir};
use crate::support::tools::require_program;
use crate::support::{Process, Replica, causet, run};

const FIXTURE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/fixtures/export-1/backup.jsonl"
);

/// Starts a replica with one key, and returns it with the file that its export must be.
fn with_one_key() -> (Replica, String) {
    let replica = Replica::start();
    replica.create("k", "1");
    let line = "{\"key\":\"k\",\"value\":1}\n";
    let hash = xxh3_128(line.as_bytes());
    let begin = r#"{"causet-export":"begin","format":1,"time":"","shard-count":1}"#;
    let end = format!(r#"{{"causet-export":"end","keys":1,"xxh3":"{hash:032x}","time-ms":}}"#);
    (replica, format!("{begin}\n{line}{end}\n"))
}

/// Removes the times from the markers.
fn timeless(export: &str) -> String {
    let (start, rest) = export.split_once(r#""time":""#).unwrap();
    let rest = &rest["2000-01-01T00:00:00Z".len()..];
    let (middle, end) = rest.split_once(r#""time-ms":"#).unwrap();
    let end = end.trim_start_matches(|it: char| it.is_ascii_digit());
    format!(r#"{start}"time":"{middle}"time-ms":{end}"#)
}

#[test]
fn a_complete_export_replaces_the_file_and_a_failed_one_leaves_it() {
    let dir = temp_dir();
    let (mut replica, expected) = with_one_key();
    let file = path_in(&dir, "backup.jsonl");
    fs::write(&file, "old").unwrap();
    let export = replica.cli(&["export", "--output", &file]).expect_code(0);
    assert_eq!((&*export.stdout, &*export.stderr), ("", "1 keys written\n"));
    let mode = fs::metadata(&file).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let written = fs::read_to_string(&file).unwrap();
    assert_eq!(timeless(&written), expected);
    let only_the_export = [("backup.jsonl".to_owned(), written.into_bytes())].into();
    assert_eq!(read_files(dir.path()), only_the_export);

    replica.kill();
    let export = replica.cli(&["export", "--output", &file]).expect_code(1);
    assert!(export.stderr.starts_with("causet: no response from"));
    assert_eq!(read_files(dir.path()), only_the_export);
}

#[test]
fn standard_output_gets_the_markers_if_it_is_named() {
    let (mut replica, expected) = with_one_key();
    for name in ["-", "/dev/stdout"] {
        let export = replica.cli(&["export", "--output", name]).expect_code(0);
        assert_eq!(timeless(&export.stdout), expected, "{name}");
    }
    replica.kill();
    let export = replica.cli(&["export", "--output", "-"]).expect_code(1);
    assert!(failure(&export.stdout).starts_with("no response from"));
}

#[test]
fn a_symbolic_link_stays_and_its_target_is_created_or_replaced() {
    let dir = temp_dir();
    let (replica, expected) = with_one_key();
    let link = path_in(&dir, "latest");
    symlink("monday", &link).unwrap();
    for _ in 0..2 {
        replica.cli(&["export", "--output", &link]).expect_code(0);
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        assert_eq!(timeless(&fs::read_to_string(&link).unwrap()), expected);
        fs::write(path_in(&dir, "monday"), "old").unwrap();
    }
}

#[test]
fn a_named_pipe_is_written_in_place() {
    let dir = temp_dir();
    let (replica, expected) = with_one_key();
    let pipe = path_in(&dir, "pipe");
    let Some(_) = require_program("mkfifo", &[&pipe]) else {
        return;
    };
    let mut reader = std::process::Command::new("cat");
    reader.arg(&pipe);
    let reader = Process::spawn(reader);
    run(causet(&["export", "--node", &replica.url(), "-o", &pipe])).expect_code(0);
    assert_eq!(timeless(&reader.finish().stdout), expected);
    assert!(fs::metadata(&pipe).unwrap().file_type().is_fifo());
}

#[test]
fn a_path_that_cannot_be_a_file_is_refused_by_name() {
    let dir = temp_dir();
    let replica = Replica::start();
    for name in [".", "missing/backup.jsonl", "missing/"] {
        let path = path_in(&dir, name);
        let export = replica.cli(&["export", "--output", &path]).expect_code(1);
        let start = format!("causet: cannot write to {path}: ");
        assert!(export.stderr.starts_with(&start), "{}", export.stderr);
    }
    assert!(read_files(dir.path()).is_empty());
}

#[test]
fn a_stored_export_of_format_1_is_imported_whole() {
    let replica = Replica::start();
    let import = replica.cli(&["import", FIXTURE]).expect_code(0);
    let summary = "3 keys created, 0 replaced, 0 lines refused, 1 had expired";
    assert_eq!(import.last_stderr_line(), summary);
    let expected = json!({
        "plain": 1,
        "ü/ key": "two\nlines",
        "causet-export": {"causet-export": "failed", "error": null},
    });
    assert_eq!(json!(entries(&replica.cli(&["export"]))), expected);
}
