//! An export that failed, is cut off or was altered is refused before any key is written.

use xxhash_rust::xxh3::xxh3_128;

use super::{assert_refused_whole, assert_says, command, contents, gzip, import, run_piped};
use crate::support::Replica;
use crate::support::files::{path_in, temp_dir};

const FAILED: &str = "{\"causet-export\":\"failed\",\"error\":\"the replica died\"}\n";

fn key_lines(prefix: &str, count: usize) -> String {
    let line = |n| format!("{{\"key\":\"{prefix}{n}\",\"value\":\"é{n}\"}}\n");
    (0..count).map(line).collect()
}

/// Returns a file as `export --output` writes it.
fn export_file(prefix: &str, keys: usize) -> String {
    let lines = key_lines(prefix, keys);
    let hash = xxh3_128(lines.as_bytes());
    format!(
        "{{\"causet-export\":\"begin\",\"format\":1}}\n{lines}\
         {{\"causet-export\":\"end\",\"keys\":{keys},\"xxh3\":\"{hash:032x}\"}}\n"
    )
}

#[test]
fn a_failed_export_is_refused_from_a_file_and_from_a_pipe() {
    let replica = Replica::start();
    // The export is too large for the memory that a pipe is copied to at first.
    let export = key_lines("k", 4_000) + FAILED;
    let piped = run_piped(command(&replica, &[]), &export).expect_code(1);
    let from_file = assert_refused_whole(&replica, &export, "the replica died");
    assert_eq!(piped.stderr, from_file.stderr);
    assert_says(&piped, "--allow-incomplete");
    assert_refused_whole(&replica, FAILED, "the replica died");
}

#[test]
fn an_export_file_is_refused_wherever_it_is_cut_off() {
    let replica = Replica::start();
    let export = export_file("k", 3);
    let line_ends = export
        .match_indices('\n')
        .map(|(index, _)| index + 1)
        .take(4);
    let within_a_character = export.rfind('é').unwrap() + 1;
    for length in line_ends.chain([60, within_a_character, export.len() - 2]) {
        assert_refused_whole(&replica, &export.as_bytes()[..length], "incomplete");
    }
}

#[test]
fn an_altered_export_file_is_refused() {
    let replica = Replica::start();
    let export = export_file("k", 3);
    let first_key = key_lines("k", 1);
    let without_head = export.split_once(&first_key).unwrap().1;
    for (altered, cause) in [
        (export.replace("é1", "é7"), "checksum"),
        (export.replace(&first_key, ""), "counts 3 keys"),
        (
            export.replace(&first_key, &first_key.repeat(2)),
            "counts 3 keys",
        ),
        (without_head.to_owned(), "counts 3 keys"),
        (export.replace("\"end\"", "\"fin\""), "marker in line 5"),
    ] {
        assert_refused_whole(&replica, altered, cause);
    }
}

#[test]
fn an_export_file_verifies_with_other_line_ends_and_with_comments() {
    let replica = Replica::start();
    let export = export_file("k", 3);
    for line_end in ["\n", "\r\n", "\r", "\n\n# a note\n"] {
        let output = import(&replica, &[], export.replace('\n', line_end)).expect_code(0);
        assert_says(&output, "count and checksum match for 3 keys");
    }
    assert_eq!(contents(&replica).len(), 3);
}

#[test]
fn each_of_several_concatenated_exports_is_verified() {
    let replica = Replica::start();
    let first = export_file("a", 2);
    let second = export_file("b", 2);
    let plain = key_lines("c", 2);
    let cut = &first[..first.find("{\"causet-export\":\"end").unwrap()];
    for parts in [
        [cut, &second],
        [&second, cut],
        [cut, &plain],
        [FAILED, &second],
    ] {
        assert_refused_whole(&replica, parts.concat(), "incomplete");
    }
    let output = import(&replica, &[], [first, plain, second].concat()).expect_code(0);
    assert_says(
        &output,
        "match for 4 keys; the other lines have no checksum",
    );
    assert_eq!(contents(&replica).len(), 6);
}

#[test]
fn an_incomplete_export_is_imported_on_request() {
    let replica = Replica::start();
    let output = import(
        &replica,
        &["--allow-incomplete"],
        key_lines("k", 3) + FAILED,
    );
    assert_says(&output.expect_code(0), "warning: the export is incomplete");
    let array = r#"[{"key":"whole","value":1},{"key":"cut","val"#;
    import(&replica, &["--allow-incomplete"], array).expect_code(0);
    assert!(contents(&replica).keys().eq(["k0", "k1", "k2", "whole"]));
}

#[test]
fn an_export_of_a_later_format_is_always_refused() {
    let replica = Replica::start();
    let export = export_file("k", 1).replace("\"format\":1", "\"format\":2,\"new\":true");
    import(&replica, &["--allow-incomplete"], &export).expect_code(1);
    assert_refused_whole(&replica, export, "later version");
}

#[test]
fn an_export_without_keys_is_complete_but_an_empty_input_is_not() {
    let replica = Replica::start();
    import(&replica, &[], export_file("k", 0)).expect_code(0);
    import(&replica, &[], "[]\n").expect_code(0);
    assert_refused_whole(&replica, "\n", "the input has no lines");
}

#[test]
fn a_cut_off_array_or_gzip_file_is_refused() {
    let replica = Replica::start();
    let lines = key_lines("k", 2_000);
    assert_refused_whole(
        &replica,
        format!("[{}", lines.replace('\n', ",")),
        "is cut off",
    );
    let compressed = gzip(lines);
    for length in [20, compressed.len() / 2, compressed.len() - 1] {
        assert_refused_whole(&replica, &compressed[..length], "gzip data is cut off");
    }
}

#[test]
fn a_pipe_is_imported_without_a_temporary_directory() {
    let replica = Replica::start();
    let dir = temp_dir();
    let mut import = command(&replica, &[]);
    import.env("TMPDIR", path_in(&dir, "absent"));
    let line = format!("{{\"key\":\"k\",\"value\":\"{}\"}}", "x".repeat(200_000));
    run_piped(import, line).expect_code(0);
    assert_eq!(contents(&replica)["k"].len(), 200_002);
}
