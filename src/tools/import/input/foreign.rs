//! Recognizes input formats that the import does not support, and tells the user how to convert
//! them.

use std::path::Path;

use crate::encoding::ZERO_BYTES_ADVICE;

const TO_JSON_LINES: &str = r#"convert it to one {"key": KEY, "value": VALUE} on each line"#;

/// The advice for an RDB file. The suggested command loads a copy, so that Redis cannot change the
/// user's file, and uses a Unix socket that only the user can reach.
const LOAD_RDB: &str = "copy it, unpacked, into an empty directory as dump.rdb, and there run \
    `redis-server --port 0 --unixsocket r.sock --save '' --daemonize yes`, \
    `causet import unix://$PWD/r.sock` and `redis-cli -s r.sock shutdown`";
const LOAD_AOF: &str = "copy its whole appendonlydir into an empty directory, or a single file as \
    appendonly.aof, and there run \
    `redis-server --port 0 --unixsocket r.sock --save '' --appendonly yes --daemonize yes`, \
    `causet import unix://$PWD/r.sock` and `redis-cli -s r.sock shutdown`";
const AOF: &str = "a Redis AOF, or a list of Redis commands";

/// The unsupported binary formats. Each row has the offset of the format's magic bytes, these
/// bytes, the format's name, and the advice for the user.
#[rustfmt::skip]
const SIGNATURES: &[(usize, &[u8], &str, &str)] = &[
    (0, b"PK\x03\x04", "a zip archive or a spreadsheet", "unpack an archive with: unzip -p FILE"),
    (0, b"\x28\xB5\x2F\xFD", "compressed with zstd", "unpack it with: zstd -dc FILE"),
    (0, b"\xFD7zXZ\0", "compressed with xz", "unpack it with: xz -dc FILE"),
    (4, b"1AY&SY", "compressed with bzip2", "unpack it with: bzip2 -dc FILE"),
    (0, b"\x04\x22\x4D\x18", "compressed with lz4", "unpack it with: lz4 -dc FILE"),
    (0, b"\x1F\x8B", "compressed with gzip twice", "unpack it with: gzip -dc FILE"),
    (0, b"7z\xBC\xAF\x27\x1C", "a 7-Zip archive", "unpack it with: 7z e -so FILE"),
    (0, b"meta.json\0", "a Consul snapshot", "restore it, and run: consul kv export"),
    (257, b"ustar\0", "a tar archive", "unpack it with: tar -xOf FILE"),
    (257, b"ustar  \0", "a tar archive", "unpack it with: tar -xOf FILE"),
    (16, b"\xED\xDA\x0C\xED", "an etcd snapshot", "restore it, and run: etcdctl get '' --prefix -w json"),
    (0, b"REDIS00", "a Redis RDB file", LOAD_RDB),
    (0, b"VALKEY0", "an RDB file of Valkey (run valkey-server for redis-server below)", LOAD_RDB),
    (0, b"*2\r\n$", AOF, LOAD_AOF),
    (0, b"*3\r\n$", AOF, LOAD_AOF),
    (0, b"#TS:", AOF, LOAD_AOF),
    (0, b"file appendonly", "the manifest of a Redis AOF", LOAD_AOF),
    (0, b"SQLite format 3\0", "an SQLite database", TO_JSON_LINES),
    (0, b"PAR1\x15", "a Parquet file", TO_JSON_LINES),
    (0, b"\xD0\xCF\x11\xE0", "a Microsoft Office document", TO_JSON_LINES),
    (0, b"%PDF-", "a PDF document", TO_JSON_LINES),
];

fn refusal(format: &str, remedy: &str) -> String {
    format!("the input is {format}, which causet does not import; {remedy}")
}

/// Fails if the first bytes of a file are those of a known binary format.
pub(super) fn check_signature(start: &[u8]) -> Result<(), String> {
    let matches = |offset, bytes| {
        start
            .get(offset..)
            .is_some_and(|it: &[u8]| it.starts_with(bytes))
    };
    // An AOF may begin with an RDB section. Such a file needs the advice for an AOF, because
    // loading it as an RDB file would lose the commands after that section.
    let marks: [&[u8]; 2] = [b"aof-base\xC0\x01", b"aof-preamble\xC0\x01"];
    let is_marked = |mark: &&[u8]| start.windows(mark.len()).any(|it| it == *mark);
    match SIGNATURES.iter().find(|it| matches(it.0, it.1)) {
        Some((.., LOAD_RDB)) if marks.iter().any(is_marked) => Err(refusal(AOF, LOAD_AOF)),
        Some((_, _, format, remedy)) => Err(refusal(format, remedy)),
        None => Ok(()),
    }
}

/// Fails for the directory in which Redis keeps the files of an AOF.
pub(super) fn check_directory(path: &Path) -> Result<(), String> {
    if path.join("appendonly.aof.manifest").exists() {
        return Err(refusal("a Redis AOF", LOAD_AOF));
    }
    Ok(())
}

/// Fails if the text is a `CouchDB` view. Its rows look like entries, because they have a `key` and
/// a `value`, but that value is only a revision.
pub(super) fn check_start_of_text(start: &[u8]) -> Result<(), String> {
    if start.starts_with(br#"{"total_rows":"#) {
        let remedy = "request it with include_docs=true, and convert it with: \
                      jq -c '.rows[] | {key: .id, value: .doc}'";
        return Err(refusal("a CouchDB view", remedy));
    }
    Ok(())
}

/// Returns an error message that names the input's format, if one of `records` reveals that format.
/// `records` are the first records of an input without any valid entry. Several records are tried,
/// because the first may be a title.
pub(crate) fn describe(records: &[String]) -> Option<String> {
    let (format, remedy) = records.iter().find_map(|record| format_of(record))?;
    Some(refusal(format, remedy))
}

fn format_of(record: &str) -> Option<(&'static str, &'static str)> {
    let starts_with = |prefixes: &[&str]| prefixes.iter().any(|it| record.starts_with(it));
    let is_name_before = |separator| {
        let name = record.split_once(separator).map(|(name, _)| name.trim());
        name.is_some_and(|name| !name.contains([' ', ',', ';', '\t']))
    };
    let format = if record.contains(|it: char| it.is_control() && !it.is_ascii_whitespace()) {
        let has_zero_bytes = record.contains('\0');
        return Some((
            "binary data",
            if has_zero_bytes {
                ZERO_BYTES_ADVICE
            } else {
                TO_JSON_LINES
            },
        ));
    } else if record.starts_with('{') {
        let is_consul = record.contains(r#""LockIndex""#);
        return is_consul.then_some(("a response of Consul's HTTP API", "run: consul kv export"));
    } else if record.starts_with(r#""ClusterID" :"#) || record.starts_with('/') {
        let remedy = "if etcdctl wrote it, run that again with -w json";
        return Some(("a list of keys and values in plain text", remedy));
    } else if record.starts_with('<') {
        "XML or HTML"
    } else if starts_with(&[
        "INSERT INTO",
        "CREATE TABLE",
        "PRAGMA ",
        "BEGIN TRANSACTION",
    ]) {
        "SQL"
    } else if starts_with(&["*2", "*3", "SET "]) {
        let remedy = "if it is a part of an AOF, name its appendonlydir; or else send it to an \
                      empty Redis with `redis-cli --pipe`, and import redis://HOST";
        return Some(("a list of Redis commands", remedy));
    } else if starts_with(&["[\"", "[["]) {
        "a JSON array whose elements are not objects"
    } else if record.starts_with("sep=") {
        "CSV"
    } else if starts_with(&["---", "- "]) || is_name_before(": ") {
        "YAML"
    } else if is_name_before("=") {
        "a list of NAME=VALUE lines (.env, INI, TOML or properties)"
    } else if record.contains('\t') {
        "TSV (CSV with tabs)"
    } else if record.contains([',', ';', '|']) {
        "CSV"
    } else {
        return None;
    };
    Some((format, TO_JSON_LINES))
}
