//! The forms in which people save a file are read, or refused with their cause.

use super::{assert_refused_whole, assert_says, command, contents, gzip, import, pairs, run_piped};
use crate::support::Replica;

const FIRST: &str = r#"{"key":"NAME","value":"Grüße 🦀"}"#;
const SECOND: &str = r##"{"key":"NAME#","value":["// ]", "# }"]}"##;

/// Converts a text to the bytes of a file.
type Save = fn(&str) -> Vec<u8>;

/// Asserts that each input, saved in its way, gives exactly the keys of `FIRST` and `SECOND`.
#[track_caller]
fn assert_all_read(inputs: &[(String, Save)]) {
    let replica = Replica::start();
    for (number, (text, save)) in inputs.iter().enumerate() {
        let name = number.to_string();
        import(&replica, &[], save(&text.replace("NAME", &name))).expect_code(0);
        let found = contents(&replica);
        assert_eq!(found.len(), 2 * (number + 1), "{text}");
        assert_eq!(found[&name], "\"Grüße 🦀\"");
        assert_eq!(found[&format!("{name}#")], r##"["// ]", "# }"]"##);
    }
}

#[test]
fn lines_arrays_and_pretty_printed_objects_are_read() {
    let pretty = |entry: &str| entry.replacen('{', "{\n  ", 1).replace(",\"v", ",\n  \"v");
    let texts = [
        format!("{FIRST}\r\n{SECOND}\r\n"),
        format!("{FIRST}\r{SECOND}\r"),
        format!("\n \t\n  {FIRST} \n\u{a0}\n{SECOND}"),
        format!("# a title\n{FIRST} // a note\n// {FIRST}{{\n{SECOND}\n"),
        format!("\u{feff}{FIRST}\n\u{feff}{SECOND}\n"),
        format!("{FIRST},\n{SECOND},\n"),
        format!("[{FIRST},{SECOND}]"),
        format!("[{FIRST}]\n[{SECOND}]\n"),
        format!("[\n{},\n# a note\n{},\n]\n", pretty(FIRST), pretty(SECOND)),
        format!("{}\n{}\n", pretty(FIRST), pretty(SECOND)),
    ];
    assert_all_read(&texts.map(|text| (text, (|text| text.into()) as Save)));
}

#[test]
fn utf16_and_gzip_are_read() {
    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let marked = format!("\u{feff}{text}");
        marked.encode_utf16().flat_map(order).collect()
    }
    let saves: [Save; 5] = [
        |text| utf16(text, u16::to_le_bytes),
        |text| utf16(text, u16::to_be_bytes),
        |text| gzip(text),
        |text| gzip(utf16(text, u16::to_le_bytes)),
        |text| text.split_inclusive('\n').flat_map(gzip).collect(),
    ];
    assert_all_read(&saves.map(|save| (format!("{FIRST}\r\n{SECOND}\r\n"), save)));
}

#[test]
fn a_dash_and_the_path_of_a_pipe_name_standard_input() {
    let replica = Replica::start();
    for (path, entry) in [("-", FIRST), ("/dev/stdin", SECOND)] {
        run_piped(command(&replica, &[path]), gzip(entry)).expect_code(0);
    }
    assert_eq!(contents(&replica).len(), 2);
}

#[test]
fn a_title_line_is_named_and_the_entries_below_it_are_written() {
    for text in [
        format!("Backup, May\n{FIRST}\n"),
        format!("[backup]\n[{FIRST}]"),
    ] {
        let replica = Replica::start();
        let output = import(&replica, &[], text).expect_code(1);
        assert_says(&output, "line 1: ");
        assert_says(&output, "start a title or a comment with #");
        assert_eq!(contents(&replica).len(), 1);
    }
}

#[test]
fn a_file_in_a_legacy_encoding_is_refused_whole() {
    let replica = Replica::start();
    let latin1 = [FIRST.as_bytes(), b"\n{\"key\":\"caf\xE9\",\"value\":1}\n"].concat();
    let output = assert_refused_whole(&replica, latin1, "Windows-1252");
    assert_says(&output, "line 2 ");
    let marked = format!("\u{feff}{FIRST}");
    let utf32 = marked.chars().flat_map(|it| u32::from(it).to_le_bytes());
    assert_refused_whole(&replica, utf32.collect::<Vec<u8>>(), "UTF-32");
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        let unmarked: Vec<u8> = FIRST.encode_utf16().flat_map(order).collect();
        assert_refused_whole(&replica, unmarked, "UTF-16 without a byte order mark");
    }
}

#[test]
fn other_text_formats_are_refused_by_name() {
    let replica = Replica::start();
    let couchdb = "{\"total_rows\":1,\"offset\":0,\"rows\":[\r\n\
                   {\"id\":\"a\",\"key\":\"a\",\"value\":{\"rev\":\"1-9\"}}\r\n]}\n";
    for (text, name) in [
        ("key,value\na,1\n", "CSV"),
        ("Settings\n\n\"key\";\"value\"\r\n\"a\";1\r\n", "CSV"),
        ("key\tvalue\na\t1\n", "TSV"),
        ("a: 1\nb: [2, 3]\n", "YAML"),
        ("[section]\na = 1, 2\n", "NAME=VALUE"),
        ("<?xml version=\"1.0\"?>\n<keys/>\n", "XML"),
        ("*2\r\n$6\r\nSELECT\r\n", "Redis commands"),
        ("/app/port\n8080\n", "-w json"),
        ("{\"a\": 1, \"b\": 2}", "to_entries"),
        (
            r#"[{"LockIndex":0,"Key":"a","Flags":0,"Value":"MQ=="}]"#,
            "consul kv export",
        ),
        (couchdb, "CouchDB"),
    ] {
        assert_refused_whole(&replica, text, name);
    }
}

#[test]
fn binary_formats_are_refused_by_name_even_if_they_hold_entries() {
    let replica = Replica::start();
    for (offset, signature, name) in [
        (0, &b"PK\x03\x04"[..], "zip"),
        (0, b"\x28\xB5\x2F\xFD", "zstd"),
        (0, b"\xFD7zXZ\0", "xz"),
        (0, b"BZh91AY&SY", "bzip2"),
        (257, b"ustar  \0", "tar"),
        (0, b"REDIS0011", "Redis RDB"),
        (16, b"\xED\xDA\x0C\xED", "etcd snapshot"),
    ] {
        let file = [&vec![0; offset], signature, b"\n", FIRST.as_bytes()].concat();
        assert_refused_whole(&replica, gzip(&file), name);
        assert_refused_whole(&replica, file, name);
    }
    assert_refused_whole(&replica, b"\x89\x01\x02\xFF\n\x80", "binary data");
}

#[test]
fn lines_that_the_first_release_accepted_keep_their_meaning() {
    let replica = Replica::start();
    let lines = [
        r#"{"header":{},"kvs":[{}],"key":"a","value":1}"#,
        r#"{"key":"b","flags":0,"value":"MQ==","note":""}"#,
        r#"{"key":"c","flags":["x"],"value":"MQ=="}"#,
        r#"{"key":"d","version":1,"lease":5,"value":"MQ=="}"#,
        r#"["e",5,null]"#,
    ];
    import(&replica, &[], lines.join("\n")).expect_code(0);
    let text = "\"MQ==\"";
    let expected = [
        ("a", "1"),
        ("b", text),
        ("c", text),
        ("d", text),
        ("e", "5"),
    ];
    assert_eq!(contents(&replica), pairs(&expected));
}
