//! The value of `causet put`, in the forms in which people save it.

use std::fs;

use serde_json::{Value, json};

use super::Fixture;
use crate::cli::redirect::redirected;
use crate::support::files::path_in;
use crate::support::process::run_with_input;
use crate::support::{Finished, run};

impl Fixture {
    /// Runs `causet put conf < FILE` for a file with these contents.
    fn put_file(&self, contents: &[u8]) -> Finished {
        let file = path_in(&self.home, "value");
        fs::write(&file, contents).unwrap();
        let mut put = redirected(self.command(&["put", "conf"]), "< \"$FILE\"");
        put.env("FILE", file);
        run(put)
    }

    fn stored(&self) -> Value {
        self.json(&["get", "conf", "--json"])["value"].clone()
    }
}

#[test]
fn empty_standard_input_is_stored_with_a_warning() {
    let fixture = Fixture::new();
    for (contents, value) in [("", ""), ("\r\n", ""), ("\u{feff}", ""), (" \n\n", " \n")] {
        let output = fixture.put_file(contents.as_bytes()).expect_code(0);
        let is_warned = output.stderr.starts_with("warning: standard input is ");
        assert!(is_warned, "{contents:?}: {output:?}");
        assert_eq!(fixture.stored(), value);
    }
    fixture.stdout_of(&["put", "conf", ""]);
}

#[test]
fn encodings_line_ends_and_blank_lines_do_not_change_a_value() {
    let fixture = Fixture::new();
    for (text, value) in [
        ("\r\n{\r\n\"é\": 1\r\n}\r\n\r\n \r\n", json!({"é": 1})),
        ("Grüße 🦀\r\n", json!("Grüße 🦀")),
    ] {
        let marked = format!("\u{feff}{text}");
        let utf16 = |order: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(order).collect();
        let [little, big]: [Vec<u8>; 2] = [u16::to_le_bytes, u16::to_be_bytes].map(utf16);
        for contents in [text.as_bytes(), marked.as_bytes(), &little, &big] {
            let output = fixture.put_file(contents).expect_code(0);
            assert_eq!((fixture.stored(), &*output.stderr), (value.clone(), ""));
        }
    }
}

#[test]
fn zero_bytes_in_a_value_are_stored_with_a_warning() {
    let fixture = Fixture::new();
    let output = fixture.put_file(b"a\0b\0c\0").expect_code(0);
    assert!(output.stderr.contains("byte order mark"), "{output:?}");
    assert_eq!(fixture.stored(), "a\0b\0c\0");
}

#[test]
fn an_argument_that_starts_with_a_byte_order_mark_is_still_json() {
    let fixture = Fixture::new();
    fixture.stdout_of(&["put", "conf", "\u{feff}{\"a\": 1}\r"]);
    assert_eq!(fixture.stored(), json!({"a": 1}));
}

#[test]
fn latin_1_is_refused_by_name_and_the_old_value_stays() {
    let fixture = Fixture::new();
    fixture.stdout_of(&["put", "conf", "1"]);
    let output = fixture.put_file(b"caf\xe9\n").expect_code(1);
    assert!(output.stderr.contains("Latin-1"), "{output:?}");
    assert_eq!(fixture.stored(), 1);
}

#[test]
fn json_with_a_comment_or_a_title_is_stored_as_a_string_and_the_cause_is_named() {
    let fixture = Fixture::new();
    for (text, cause) in [
        (
            "// ports\n{\"a\": 1}",
            "a comment precedes the JSON at line 2",
        ),
        ("Ports\n\n[1, 2]", "a title or other text precedes"),
        ("{\"a\": 1} // ports", "JSON has no comments"),
    ] {
        let output = fixture.put_file(text.as_bytes()).expect_code(0);
        assert!(output.stderr.contains(cause), "{output:?}");
        assert_eq!(fixture.stored(), text);
    }
}

#[test]
fn a_batch_in_utf16_without_a_mark_is_refused_by_name() {
    let fixture = Fixture::new();
    let writes = r#"{"key":"conf","value":1}"#.chars().flat_map(|it| [it, '\0']);
    let output = run_with_input(fixture.command(&["batch"]), &writes.collect::<String>());
    assert!(output.stderr.contains("byte order mark"), "{output:?}");
    fixture.stdout_of(&["put", "other", "1"]);
    assert_eq!(fixture.stdout_of(&["list"]), "other\n");
}
