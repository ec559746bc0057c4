//! Causal metadata in bodies and headers (contract §2). The tests cover metadata that is empty, is
//! malformed, has a misspelled field name, or is dated too far in the future.

use std::time::Duration;

use crate::support::metadata::{AHEAD_MS, UNKNOWN_WRITER, UNSHARDED, timestamp_in};
use crate::support::requests::put;
use crate::support::{Cluster, Metadata, Replica, Request, Response, TIMEOUT};

const MALFORMED: &str = "causal-metadata is malformed";

/// The size limit for metadata in a response header. Larger metadata is returned only in the body.
const HEADER_MAX: usize = 8 << 10;

/// Request bodies that a replica must treat as having no dependencies.
const NONE: &[&str] = &[
    "",
    "{}",
    r#"{"causal-metadata":null}"#,
    r#"{"causal-metadata":"null"}"#,
    r#"{"causal-metadata":{}}"#,
    r#"{"causal-metadata":""}"#,
    r#"{"causal-metadata": { } }"#,
];

#[test]
fn get_and_delete_accept_every_spelling_of_no_dependencies() {
    let replica = Replica::start();
    for body in NONE {
        replica
            .put("k", "1", &Metadata::none())
            .expect_result(201, "created");
        let get = Request::new("GET", "/kvs/k").body(*body);
        replica.request(&get).expect_result(200, "found");
        let delete = Request::new("DELETE", "/kvs/k").body(*body);
        replica.request(&delete).expect_result(200, "deleted");
    }
}

#[test]
fn put_accepts_every_spelling_of_no_dependencies() {
    let replica = Replica::start();
    replica.create("k", "0");
    for body in &NONE[2..] {
        let body = body.replacen('{', r#"{"value":1,"#, 1);
        let put = Request::new("PUT", "/kvs/k").body(body);
        replica.request(&put).expect_result(200, "replaced");
    }
    let without = Request::new("PUT", "/kvs/k").body(r#"{"value":1}"#);
    replica.request(&without).expect_result(200, "replaced");
}

#[test]
fn a_get_and_a_delete_without_any_body_have_no_dependencies() {
    let replica = Replica::start();
    replica.create("k", "1");
    let found = replica.fetch("/kvs/k").expect_result(200, "found");
    found.metadata();
    let delete = Request::new("DELETE", "/kvs/k");
    replica.request(&delete).expect_result(200, "deleted");
}

/// Returns JSON texts that are not valid metadata.
fn malformed_shapes() -> Vec<String> {
    let mut shapes: Vec<String> = [
        "1",
        "0",
        "true",
        "false",
        "[null]",
        "[[]]",
        "[{}]",
        "\"abc\"",
        "\"{}\"",
        "\" \"",
        r#"{"unknown":1}"#,
        r#"{"clocks":1}"#,
        r#"{"stamp":7,"clocks":[{}]}"#,
        r#"{"stamp":[],"clocks":{}}"#,
        r#"{"stamp":7,"base":[],"clocks":{}}"#,
        r#"{"stamp":[7],"clocks":{}}"#,
        r#"{"stamp":[7,0,0],"clocks":{}}"#,
        r#"{"stamp":["x",0],"clocks":{}}"#,
        r#"{"stamp":[null,0],"clocks":{}}"#,
        r#"{"stamp":-7,"clocks":{}}"#,
        r#"{"stamp":-7.0,"clocks":{}}"#,
        r#"{"stamp":1.5,"clocks":{}}"#,
        r#"{"stamp":1.5E0,"clocks":{}}"#,
        r#"{"stamp":9007199254740992,"clocks":{}}"#,
        r#"{"stamp":1.797E30,"clocks":{}}"#,
        r#"{"stamp":7,"base":18446744073709551616,"clocks":{}}"#,
        r#"{"stamp":1,"clocks":{"0/1":1}}"#,
        r#"{"stamp":1,"clocks":{"0/1":["127.0.0.1:1@1"]}}"#,
    ]
    .map(str::to_owned)
    .into();
    let shards = [
        "", "s0", "0", "0/0", "1/1", "0/01", "0/-1", "00/1", "x/1", "0/9999",
    ];
    let writers = [
        "",
        "@",
        "127.0.0.1:1",
        "127.0.0.1:1@",
        "127.0.0.1@1",
        "a b:1@1",
        "127.0.0.1:1@0",
        "127.0.0.1:1@G",
        "127.0.0.1:1@01",
        "127.0.0.1:0@1",
    ];
    let timestamps = [
        "-1",
        "-1.0",
        "1.5",
        "0.0",
        "\"\"",
        "null",
        "18446744073709551616",
        "1.0E19",
        "[1]",
    ];
    let entry = |shard: &str, writer: &str, timestamp: &str| {
        format!(r#"{{"stamp":1,"clocks":{{"{shard}":{{"{writer}":{timestamp}}}}}}}"#)
    };
    shapes.extend(shards.map(|shard| entry(shard, "127.0.0.1:1@1", "1")));
    shapes.extend(writers.map(|writer| entry("0/1", writer, "1")));
    shapes.extend(timestamps.map(|timestamp| entry("0/1", "127.0.0.1:1@1", timestamp)));
    shapes.push(format!("{}{}", "[".repeat(50_000), "]".repeat(50_000)));
    shapes
}

#[test]
fn malformed_metadata_is_refused_whatever_its_shape() {
    let replica = Replica::start();
    replica.create("k", "1");
    let mut accepted = Vec::new();
    for shape in malformed_shapes() {
        let metadata = Metadata::raw(shape);
        for response in [
            replica.get("k", &metadata),
            replica.put("k", "2", &metadata),
            replica.delete("k", &metadata),
        ] {
            let error = response.member("error").unwrap_or_default();
            if response.status != 400 || error != format!("{MALFORMED:?}") {
                accepted.push((
                    metadata.text()[..metadata.text().len().min(100)].to_owned(),
                    response,
                ));
            }
        }
    }
    assert!(
        accepted.is_empty(),
        "not refused as malformed: {accepted:#?}"
    );
    assert_eq!(
        replica.get("k", &Metadata::none()).member("value").unwrap(),
        "1"
    );
}

fn with_header(replica: &Replica, method: &str, key: &str, metadata: &str) -> Response {
    let request = Request::new(method, &format!("/kvs/{key}")).header("Causal-Metadata", metadata);
    replica.request(&match method {
        "PUT" => request.body(r#"{"value":1}"#),
        _ => request,
    })
}

#[test]
fn metadata_sent_in_a_header_is_returned_in_the_header_and_the_body() {
    let replica = Replica::start();
    let mut metadata = "null".to_owned();
    for (method, status) in [
        ("PUT", 201),
        ("GET", 200),
        ("PUT", 200),
        ("DELETE", 200),
        ("GET", 404),
        ("DELETE", 404),
    ] {
        let response = with_header(&replica, method, "k", &metadata).expect_status(status);
        let header = response
            .header("causal-metadata")
            .expect("the response has the header");
        let json: serde_json::Value = serde_json::from_str(header).unwrap();
        assert_eq!(json, response.json()["causal-metadata"]);
        metadata = header.to_owned();
    }
}

#[test]
fn dependencies_in_a_header_count_as_those_in_a_body() {
    let replica = Replica::start();
    let metadata = replica.create("k", "1");
    let unsatisfied = metadata.with_future_write();
    for method in ["GET", "PUT", "DELETE"] {
        with_header(&replica, method, "k", unsatisfied.text())
            .expect_error(503, "Causal dependencies not satisfied; try again later");
    }
}

#[test]
fn the_header_accepts_every_spelling_of_no_dependencies() {
    let replica = Replica::start();
    replica.create("k", "1");
    for none in ["null", "\"null\"", "{}", "\"\"", ""] {
        with_header(&replica, "GET", "k", none).expect_result(200, "found");
    }
}

#[test]
fn a_malformed_header_is_refused() {
    let replica = Replica::start();
    for bad in ["7", "{", "nonsense", "[7]", "{} {}", "null, 7", "{},{"] {
        with_header(&replica, "GET", "k", bad).expect_error(400, MALFORMED);
        with_header(&replica, "PUT", "k", bad).expect_error(400, MALFORMED);
    }
    let bytes = b"GET /kvs/k HTTP/1.1\r\nHost: r\r\nCausal-Metadata: \xff\xfe\r\n\r\n";
    let mut connection = replica.connect();
    connection.send_start(bytes).unwrap();
    connection
        .read_response()
        .unwrap()
        .expect_error(400, MALFORMED);
}

/// Returns metadata of about this many bytes, whose dependencies are all in a shard that the
/// replica does not own.
fn other_shard_metadata(bytes: usize) -> Metadata {
    let timestamp = timestamp_in(AHEAD_MS);
    let entry = |i: usize| {
        (
            format!("127.0.0.9:{}@{:x}", 1_000 + i, 1_u64 << 50),
            timestamp,
        )
    };
    let entries: Vec<_> = (0..).map(entry).take(bytes / 48).collect();
    let entries: Vec<_> = entries.iter().map(|(o, n)| (o.as_str(), *n)).collect();
    Metadata::in_shard(OTHER_SHARD, &entries)
}

#[test]
fn metadata_beyond_eight_kibibytes_is_returned_only_in_the_body() {
    let replica = Replica::start();
    replica.create("k", "0");
    for (bytes, in_header) in [
        (1_000, true),
        (7_000, true),
        (9_000, false),
        (12_000, false),
    ] {
        let metadata = other_shard_metadata(bytes);
        let response = with_header(&replica, "PUT", "k", metadata.text());
        assert_eq!(response.status, 200, "{bytes}: {response:?}");
        assert!(
            response.metadata().covers(&metadata),
            "{bytes}: entries are missing"
        );
        let fits = response.metadata().text().len() <= HEADER_MAX;
        assert_eq!(fits, in_header, "the test data has the intended size");
        assert_eq!(
            response.header("causal-metadata").is_some(),
            in_header,
            "{bytes}"
        );
    }
}

/// A shard range that an unsharded replica does not own.
pub(crate) const OTHER_SHARD: &str = "4/5";

#[test]
fn entries_of_other_shard_ranges_pass_through_unchanged() {
    let replica = Replica::start();
    let own = replica.create("k", "1");
    let other = Metadata::in_shard(
        OTHER_SHARD,
        &[
            ("127.0.0.9:1@1f", timestamp_in(AHEAD_MS)),
            ("127.0.0.8:1@2", timestamp_in(AHEAD_MS + 1)),
        ],
    );
    let metadata = own.merged_with(&other);
    let other_clock = |response: Response| response.metadata().clocks().get(OTHER_SHARD).cloned();
    let sent = other.clocks().get(OTHER_SHARD).cloned();
    assert_eq!(
        other_clock(replica.get("k", &metadata).expect_status(200)),
        sent
    );
    assert_eq!(
        other_clock(replica.put("k", "2", &metadata).expect_status(200)),
        sent
    );
    assert_eq!(
        other_clock(replica.get("absent", &metadata).expect_status(404)),
        sent
    );
    assert_eq!(
        other_clock(replica.delete("k", &metadata).expect_status(200)),
        sent
    );
}

#[test]
fn a_write_whose_metadata_is_too_far_ahead_in_time_is_refused() {
    let replica = Replica::start();
    replica.create("k", "1");
    let hour = u64::try_from(Duration::from_secs(3_600).as_millis()).unwrap();
    let metadata = Metadata::with_timestamp(timestamp_in(hour));
    for response in [
        replica.put("k", "2", &metadata),
        replica.delete("k", &metadata),
    ] {
        let error = response.expect_status(503).member("error").unwrap();
        assert!(
            error.starts_with("\"Clock skew: the metadata's stamp"),
            "{error}"
        );
    }
    replica.get("k", &metadata).expect_result(200, "found");
    assert_eq!(
        replica.get("k", &Metadata::none()).member("value").unwrap(),
        "1"
    );
}

/// The dependency is dated so far in the future that no replica can have made the write. The
/// replica therefore refuses the request at once.
#[test]
fn a_dependency_too_far_in_the_future_is_refused_as_clock_skew() {
    let replica = Replica::start();
    let metadata = Metadata::in_shard(UNSHARDED, &[(UNKNOWN_WRITER, timestamp_in(3_600_000))]);
    let waiting = put("k", "1", &metadata).header("Prefer", "wait=20");
    for response in [replica.get("k", &metadata), replica.request(&waiting)] {
        let error = response.expect_status(503).member("error").unwrap();
        assert!(error.starts_with("\"Clock skew"), "{error}");
    }
}

/// A dependency on a write that never existed delays a request only for a while. The replica then
/// serves the request.
#[test]
fn a_forged_dependency_is_waited_for_only_until_the_watermarks_pass_it() {
    let cluster = Cluster::start(2);
    let metadata = Metadata::in_shard(UNSHARDED, &[(UNKNOWN_WRITER, timestamp_in(0))]);
    let written = cluster[0].request(&put("k", "1", &metadata).waiting());
    let written = written.expect_result(201, "created");
    cluster.await_convergence(TIMEOUT);
    let found = cluster[1].get_waiting("k", &metadata).expect_status(200);
    for response in [written, found] {
        assert!(response.member("lost").is_some(), "{response:?}");
    }
}

/// Earlier versions of causet used a different format for timestamps, shards and write IDs.
#[test]
fn metadata_of_an_earlier_version_is_accepted() {
    let replica = Replica::start();
    let ms = timestamp_in(0) >> 10;
    let metadata = format!(r#"{{"stamp":[{ms},3],"clocks":{{"0/s0":{{"127.0.0.1:9@1f":7}}}}}}"#);
    let put = put("k", "1", &Metadata::raw(metadata)).waiting();
    replica.request(&put).expect_result(201, "created");
}

#[test]
fn a_write_gets_a_timestamp_above_that_of_its_metadata() {
    let replica = Replica::start();
    let metadata = Metadata::ahead();
    let written = replica
        .put("k", "1", &metadata)
        .expect_status(201)
        .metadata();
    assert!(
        written.timestamp() > metadata.timestamp(),
        "{written:?} {metadata:?}"
    );
    let next = replica
        .put("k", "2", &Metadata::none())
        .expect_status(200)
        .metadata();
    assert!(
        next.timestamp() > written.timestamp(),
        "{next:?} {written:?}"
    );
    assert_eq!(
        replica.get("k", &Metadata::none()).member("value").unwrap(),
        "2"
    );
}

#[test]
fn dependencies_in_a_second_header_count_as_those_in_the_first() {
    let replica = Replica::start();
    let metadata = Metadata::unsatisfiable();
    let request = Request::new("GET", "/kvs/k")
        .header("Causal-Metadata", "null")
        .header("Causal-Metadata", metadata.text());
    replica.request(&request).expect_status(503);
}

#[test]
fn header_lines_that_a_proxy_has_joined_count_as_several() {
    let replica = Replica::start();
    let own = replica.create("k", "1");
    let other = Metadata::in_shard(
        OTHER_SHARD,
        &[
            ("[::1]:9@1f", timestamp_in(0)),
            ("127.0.0.8:1@2", timestamp_in(1)),
        ],
    );
    let joined = format!("{}, {}", own.text(), other.text());
    let found = with_header(&replica, "GET", "k", &joined).expect_result(200, "found");
    assert!(
        found.metadata().covers(&own) && found.metadata().covers(&other),
        "{found:?}"
    );
    let unsatisfied = own.with_future_write();
    for line in ["null, V", "V,null", ", ,V ,", "{},V", "V, V"] {
        let line = line.replace('V', unsatisfied.text());
        with_header(&replica, "GET", "k", &line).expect_status(503);
    }
    with_header(&replica, "GET", "k", " , ,").expect_result(200, "found");
}

/// Returns the log lines about JSON fields that look like a misspelled `causal-metadata`.
fn misspelling_warnings(replica: &Replica) -> Vec<String> {
    let log = replica.log();
    let lines = log.lines().filter(|line| line.contains("instead of"));
    lines.map(str::to_owned).collect()
}

#[test]
fn a_misspelled_metadata_member_is_logged_once_a_minute() {
    for name in ["casual-metadata", "causal-metdata", "caussal-metadata"] {
        let replica = Replica::start();
        let body = format!(r#"{{"value":1,"id":7,"{name}":{{"stamp":1}}}}"#);
        for status in [201, 200] {
            let put = Request::new("PUT", "/kvs/k").body(body.clone());
            replica.request(&put).expect_status(status);
        }
        let warnings = misspelling_warnings(&replica);
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        for word in ["WARN", name, "causal-metadata", "127.0.0.1"] {
            assert!(warnings[0].contains(word), "{word}: {warnings:?}");
        }
    }
}

#[test]
fn the_response_warns_of_a_typo_and_still_ignores_its_member() {
    let replica = Replica::start();
    for (method, path, name, right, status) in [
        ("GET", "/kvs/k", "casual-metadata", "causal-metadata", 404),
        ("PUT", "/kvs/k", "if-unchaged", "if-unchanged", 201),
        ("GET", "/kvs", "casual-metadata", "causal-metadata", 200),
    ] {
        let request = |name: &str| {
            Request::new(method, path).json(&serde_json::json!({"value": 1, name: "junk"}))
        };
        let response = replica.request(&request(name)).expect_status(status);
        let expected = format!("the member {name:?} was ignored; did you mean {right:?}?");
        assert_eq!(response.json()["warning"], expected);
        assert_eq!(
            replica.request(&request("note")).json().get("warning"),
            None
        );
    }
}

#[test]
fn a_variant_of_a_member_or_a_member_of_another_write_is_refused_and_changes_nothing() {
    let replica = Replica::start();
    let written = replica.create("k", "0");
    let padding: String = (0..20).flat_map(|it| [format!(r#""x{it}":0,"#)]).collect();
    for (method, path, members, named) in [
        (
            "GET",
            "/kvs/k",
            r#""causal_metadata":{}"#,
            "causal-metadata",
        ),
        ("GET", "/kvs", r#""causalMetadata":{}"#, "causal-metadata"),
        (
            "PUT",
            "/kvs/k",
            r#""value":1,"if_unchanged":null"#,
            "if-unchanged",
        ),
        ("PUT", "/kvs/k", r#""value":1,"TTL":5"#, "ttl"),
        ("PUT", "/kvs/k", r#""value":1,"expire":5"#, "expire"),
        ("DELETE", "/kvs/k", r#""remove":["a"]"#, "remove"),
        ("DELETE", "/kvs/k", r#""Force":true"#, "force"),
        (
            "DELETE",
            "/view",
            r#""socket-address":"192.0.2.1:1","Forget":true"#,
            "forget",
        ),
    ] {
        let request = Request::new(method, path).body(format!("{{{padding}{members}}}"));
        let response = replica.request(&request);
        let response = response.expect_error(400, "Member is misspelled or misplaced");
        assert!(response.text().contains(named), "{}", response.text());
    }
    assert_eq!(replica.get("k", &written).json()["value"], 0);
    let harmless = r#"{"value":1,"ttl":5,"TTL":6,"expire":null,"id":7}"#;
    let put = Request::new("PUT", "/kvs/k").body(harmless);
    replica.request(&put).expect_status(200);
}

#[test]
fn other_members_are_not_logged_if_metadata_is_present_or_their_names_are_not_similar() {
    let replica = Replica::start();
    let body = r#"{"casual-metadata":1,"causal-metadata":null}"#;
    let get = Request::new("GET", "/kvs/k");
    replica.request(&get.clone().body(body)).expect_status(404);
    let get = get.header("Causal-Metadata", "null");
    replica
        .request(&get.body(r#"{"casual-metadata":1}"#))
        .expect_status(404);
    let other = Request::new("GET", "/kvs/k").body(r#"{"metadata":1,"cause":2,"":3}"#);
    replica.request(&other).expect_status(404);
    assert_eq!(misspelling_warnings(&replica), [""; 0]);
}
