//! Keys and values that contain control characters.

use serde_json::{Value, json};

use super::Fixture;
use crate::support::process::launched_by;
use crate::support::{run, tools};

/// Keys in sorted order, each with the line that `list` prints for it.
const KEYS: [(&str, &str); 6] = [
    (r#""a\nb""#, r#""\"a\\nb\"""#),
    ("\"quoted\"", "\"quoted\""),
    ("a\tb", r#""a\tb""#),
    ("a\nb", r#""a\nb""#),
    (r"a\nb", r"a\nb"),
    ("b\x1b[2J\x7f\u{9b}", r#""b\u001b[2J\u007f\u009b""#),
];

fn fixture_with_keys() -> Fixture {
    let fixture = Fixture::new();
    for (key, _) in KEYS {
        fixture.stdout_of(&["put", key, "[\t\"\u{9b}\"]"]);
    }
    fixture
}

#[test]
fn list_prints_each_key_on_one_line_and_unambiguously() {
    let fixture = fixture_with_keys();
    let lines = |end: &str| KEYS.map(|(_, line)| format!("{line}{end}")).concat();
    assert_eq!(fixture.stdout_of(&["list"]), lines("\n"));
    let with_values = fixture.stdout_of(&["list", "--values"]);
    assert_eq!(with_values, lines("\t[ \"\\u009b\"]\n"));
}

#[test]
fn null_and_json_output_have_the_exact_keys() {
    let fixture = fixture_with_keys();
    let records = |end: &str| KEYS.map(|(key, _)| format!("{key}{end}")).concat();
    assert_eq!(fixture.stdout_of(&["list", "-0"]), records("\0"));
    let with_values = fixture.stdout_of(&["list", "--null", "--values"]);
    assert_eq!(with_values, records("\0[ \"\\u009b\"]\0"));

    let output = fixture.stdout_of(&["list", "--json", "--values"]);
    assert!(!output.contains(|it: char| it.is_control() && it != '\n'));
    let entries = output.lines().map(|it| serde_json::from_str(it).unwrap());
    let expected = KEYS.map(|(key, _)| json!({"key": key, "value": ["\u{9b}"]}));
    assert_eq!(entries.collect::<Vec<Value>>(), expected);
}

#[test]
fn null_output_refuses_a_key_that_contains_nul() {
    let fixture = Fixture::new();
    fixture.replica.create("a%00b", "1");
    let output = fixture.run(&["list", "-0"]).expect_code(1);
    assert_eq!(output.stdout, "");
    assert!(output.stderr.ends_with("use --json\n"), "{output:?}");
    assert_eq!(fixture.stdout_of(&["list"]), "\"a\\u0000b\"\n");
}

#[test]
fn get_escapes_a_value_on_a_terminal_and_nowhere_else() {
    if tools::require_program("/usr/bin/script", &["--version"]).is_none() {
        return;
    }
    let fixture = Fixture::new();
    fixture.stdout_of(&["put", "a", "one\x1b[2J\n\ttwo"]);
    assert_eq!(fixture.stdout_of(&["get", "a"]), "one\x1b[2J\n\ttwo\n");
    let script = r#"CAUSET="$0" /usr/bin/script -qec '"$CAUSET" get a' /dev/null"#;
    let terminal = ["/bin/sh", "-c", script].map(str::to_owned);
    let output = run(launched_by(&terminal, fixture.command(&[]))).expect_code(0);
    let shown = "one\\u001b[2J\r\n\ttwo\r\n";
    assert!(output.stdout.ends_with(shown), "{output:?}");
}
