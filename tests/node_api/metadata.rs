//! §2: metadata on its way in and out: spellings of none, malformed, in a header, too far ahead.

use std::time::Duration;

use crate::support::metadata::{UNKNOWN_WRITER, UNSHARDED, timestamp_in};
use crate::support::requests::{get, put};
use crate::support::{Cluster, Metadata, Replica, Request};

const MALFORMED: &str = "causal-metadata is malformed";

/// Metadata beyond this many bytes comes in the body alone.
const HEADER_MAX: usize = 8 << 10;

/// Every way to say "no dependencies" in a body.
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
fn all_spellings_of_no_dependencies_are_taken_by_get_and_delete() {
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
fn all_spellings_of_no_dependencies_are_taken_by_put() {
    let replica = Replica::start();
    replica.put("k", "0", &Metadata::none()).expect_status(201);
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
    replica.put("k", "1", &Metadata::none()).expect_status(201);
    let found = replica.fetch("/kvs/k").expect_result(200, "found");
    found.metadata();
    let delete = Request::new("DELETE", "/kvs/k");
    replica.request(&delete).expect_result(200, "deleted");
}

/// Shapes that no replica ever sent.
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
    replica.put("k", "1", &Metadata::none()).expect_status(201);
    let mut taken = Vec::new();
    for shape in malformed_shapes() {
        let v = Metadata::raw(shape);
        for answer in [
            replica.get("k", &v),
            replica.put("k", "2", &v),
            replica.delete("k", &v),
        ] {
            let error = answer.member("error").unwrap_or_default();
            if answer.status != 400 || error != format!("{MALFORMED:?}") {
                taken.push((v.text()[..v.text().len().min(100)].to_owned(), answer));
            }
        }
    }
    assert!(taken.is_empty(), "not refused as malformed: {taken:#?}");
    assert_eq!(
        replica.get("k", &Metadata::none()).member("value").unwrap(),
        "1"
    );
}

fn with_header(replica: &Replica, method: &str, key: &str, v: &str) -> crate::support::Response {
    let request = Request::new(method, &format!("/kvs/{key}")).header("Causal-Metadata", v);
    replica.request(&match method {
        "PUT" => request.body(r#"{"value":1}"#),
        _ => request,
    })
}

#[test]
fn metadata_may_come_in_a_header_and_comes_back_in_it_and_in_the_body() {
    let replica = Replica::start();
    let mut v = "null".to_owned();
    for (method, status) in [
        ("PUT", 201),
        ("GET", 200),
        ("PUT", 200),
        ("DELETE", 200),
        ("GET", 404),
        ("DELETE", 404),
    ] {
        let answer = with_header(&replica, method, "k", &v).expect_status(status);
        let header = answer
            .header("causal-metadata")
            .expect("the header in the answer");
        let json: serde_json::Value = serde_json::from_str(header).unwrap();
        assert_eq!(json, answer.json()["causal-metadata"]);
        assert!(
            Metadata::raw(header).covers(&answer.metadata())
                && answer.metadata().covers(&Metadata::raw(header))
        );
        v = header.to_owned();
    }
}

#[test]
fn dependencies_in_a_header_count_as_those_in_a_body() {
    let replica = Replica::start();
    let v = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let unmet = v.with_future_write();
    for method in ["GET", "PUT", "DELETE"] {
        with_header(&replica, method, "k", unmet.text())
            .expect_error(503, "Causal dependencies not satisfied; try again later");
    }
}

#[test]
fn a_header_may_say_no_dependencies_in_every_spelling() {
    let replica = Replica::start();
    replica.put("k", "1", &Metadata::none()).expect_status(201);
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
    connection.send(bytes).unwrap();
    connection
        .read_response()
        .unwrap()
        .expect_error(400, MALFORMED);
}

/// Metadata of about this many bytes, all of it about another shard.
fn foreign(bytes: usize) -> Metadata {
    let timestamp = timestamp_in(0);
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
fn metadata_beyond_eight_kibibytes_comes_in_the_body_alone() {
    let replica = Replica::start();
    for (bytes, in_header) in [
        (1_000, true),
        (7_000, true),
        (9_000, false),
        (12_000, false),
    ] {
        let v = foreign(bytes);
        let answer = with_header(&replica, "PUT", "k", v.text());
        assert!([200, 201].contains(&answer.status), "{bytes}: {answer:?}");
        assert!(answer.metadata().covers(&v), "{bytes}: something was lost");
        let within = answer.metadata().text().len() <= HEADER_MAX;
        assert_eq!(within, in_header, "the test's own sizes are right");
        assert_eq!(
            answer.header("causal-metadata").is_some(),
            in_header,
            "{bytes}"
        );
    }
}

/// A shard that this replica is not in.
const OTHER_SHARD: &str = "4/5";

#[test]
fn groups_of_other_shards_pass_through_unchanged() {
    let replica = Replica::start();
    let own = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let other = Metadata::in_shard(
        OTHER_SHARD,
        &[
            ("127.0.0.9:1@1f", timestamp_in(0)),
            ("127.0.0.8:1@2", timestamp_in(1)),
        ],
    );
    let v = own.merged_with(&other);
    let theirs =
        |answer: crate::support::Response| answer.metadata().clocks().get(OTHER_SHARD).cloned();
    let sent = other.clocks().get(OTHER_SHARD).cloned();
    assert_eq!(theirs(replica.get("k", &v).expect_status(200)), sent);
    assert_eq!(theirs(replica.put("k", "2", &v).expect_status(200)), sent);
    assert_eq!(theirs(replica.get("absent", &v).expect_status(404)), sent);
    assert_eq!(theirs(replica.delete("k", &v).expect_status(200)), sent);
}

/// The same JSON with the members of every object in the opposite order and white space between.
fn written_otherwise(json: &serde_json::Value) -> String {
    use serde_json::Value::{Array, Object};
    let list = |parts: Vec<String>| parts.join(" , ");
    match json {
        Object(members) => {
            let member = |(name, value)| format!("{name:?} : {}", written_otherwise(value));
            format!("{{ {} }}", list(members.iter().rev().map(member).collect()))
        }
        Array(items) => format!(
            "[ {} ]",
            list(items.iter().map(written_otherwise).collect())
        ),
        other => other.to_string(),
    }
}

#[test]
fn metadata_that_a_client_has_parsed_and_written_again_is_the_same() {
    let cluster = Cluster::start(3);
    let mut v = Metadata::none();
    for (i, replica) in cluster.iter().enumerate() {
        let put = put("k", &i.to_string(), &v).header("Prefer", "wait=15");
        v = replica.request(&put).metadata();
    }
    assert_eq!(v.clocks()[UNSHARDED].len(), 3, "{v:?}");
    let v = v.merged_with(&Metadata::in_shard(
        OTHER_SHARD,
        &[
            ("127.0.0.9:9@1", timestamp_in(0)),
            ("127.0.0.10:9@1", timestamp_in(1)),
        ],
    ));
    let json = serde_json::from_str(v.text()).unwrap();
    let again = Metadata::raw(written_otherwise(&json));
    assert_ne!(again.text(), v.text());
    for replica in cluster.iter() {
        let found = replica.get_waiting("k", &again).expect_result(200, "found");
        assert!(found.metadata().covers(&v), "{found:?}");
        replica
            .get_waiting("k", &Metadata::raw(json.to_string()))
            .expect_status(200);
    }
}

/// A library's way to write a number of metadata.
type Spelling = fn(u64) -> String;

/// The text of metadata with each of its numbers written in another way.
fn with_numbers(v: &Metadata, spelling: Spelling) -> Metadata {
    let number = |(writer, timestamp)| format!("{writer:?}:{}", spelling(timestamp));
    let clock = |(shard, clock): (String, std::collections::BTreeMap<String, u64>)| {
        let entries: Vec<_> = clock.into_iter().map(number).collect();
        format!("{shard:?}:{{{}}}", entries.join(","))
    };
    let clocks: Vec<_> = v.clocks().into_iter().map(clock).collect();
    let (timestamp, base) = (spelling(v.timestamp()), spelling(v.base()));
    Metadata::raw(format!(
        r#"{{"stamp":{timestamp},"base":{base},"clocks":{{{}}}}}"#,
        clocks.join(",")
    ))
}

#[test]
fn numbers_in_metadata_may_be_written_as_doubles_or_as_texts() {
    let replica = Replica::start();
    let v = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let unmet = v.with_future_write();
    let spellings: [Spelling; 5] = [
        |number| format!("{number}.0"),
        |number| format!("{number}.000000"),
        |number| format!("{number:E}"),
        |number| format!("{number}.0e0"),
        |number| format!("\"{number}\""),
    ];
    for spelling in spellings {
        let again = with_numbers(&v, spelling);
        let found = replica.get("k", &again).expect_result(200, "found");
        assert!(found.metadata().covers(&v), "{again:?} {found:?}");
        replica
            .get("k", &with_numbers(&unmet, spelling))
            .expect_status(503);
    }
}

#[test]
fn an_empty_object_in_metadata_may_come_back_as_an_array_or_null() {
    let replica = Replica::start();
    let stamped = Metadata::with_timestamp(timestamp_in(0));
    let v = replica.get("k", &stamped).expect_status(404).metadata();
    assert!(v.text().ends_with(r#""clocks":{}}"#), "{v:?}");
    for nothing in ["[]", "[ ]", "null", r#"{"0/1":[]}"#, r#"{"0/1":null}"#] {
        let again = v.text().replace("{}", nothing);
        let answered = replica
            .get("k", &Metadata::raw(again))
            .expect_status(404)
            .metadata();
        assert_eq!(answered, v, "{nothing}");
    }
    for nothing in ["[]", "[ ]", r#"{"stamp":null,"clocks":null}"#] {
        let answer = replica.get("k", &Metadata::raw(nothing));
        answer.expect_error(404, "Key does not exist");
    }
}

#[test]
fn names_in_metadata_may_be_escaped() {
    let replica = Replica::start();
    let v = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let escaped = |v: &Metadata| {
        let text = v.text().replace('/', r"\/").replace('@', r"\u0040");
        Metadata::raw(text.replace("stamp", r"st\u0061mp"))
    };
    let found = replica.get("k", &escaped(&v)).expect_result(200, "found");
    assert!(found.metadata().covers(&v), "{found:?}");
    replica
        .get("k", &escaped(&v.with_future_write()))
        .expect_status(503);
}

#[test]
fn a_write_whose_metadata_is_too_far_ahead_in_time_is_refused() {
    let replica = Replica::start();
    replica.put("k", "1", &Metadata::none()).expect_status(201);
    let hour = u64::try_from(Duration::from_secs(3_600).as_millis()).unwrap();
    let v = Metadata::with_timestamp(timestamp_in(hour));
    for answer in [replica.put("k", "2", &v), replica.delete("k", &v)] {
        let error = answer.expect_status(503).member("error").unwrap();
        assert!(
            error.starts_with("\"Clock skew: the metadata's stamp"),
            "{error}"
        );
    }
    replica.get("k", &v).expect_result(200, "found");
    assert_eq!(
        replica.get("k", &Metadata::none()).member("value").unwrap(),
        "1"
    );
}

/// What nobody can have written yet is not waited for.
#[test]
fn a_dependency_that_is_too_far_ahead_in_time_is_refused_as_such() {
    let replica = Replica::start();
    let v = Metadata::in_shard(UNSHARDED, &[(UNKNOWN_WRITER, timestamp_in(3_600_000))]);
    let patient = put("k", "1", &v).header("Prefer", "wait=20");
    for answer in [replica.get("k", &v), replica.request(&patient)] {
        let error = answer.expect_status(503).member("error").unwrap();
        assert!(error.starts_with("\"Clock skew"), "{error}");
    }
}

/// A client cannot hold up others, nor itself for ever, by what it has made up.
#[test]
fn a_dependency_that_was_made_up_is_waited_for_until_all_are_past_it() {
    let cluster = Cluster::start(2);
    let v = Metadata::in_shard(UNSHARDED, &[(UNKNOWN_WRITER, timestamp_in(0))]);
    let written = cluster[0].request(&put("k", "1", &v).header("Prefer", "wait=15"));
    written.expect_result(201, "created");
    let found = cluster[1].request(&get("k", &v).header("Prefer", "wait=15"));
    assert!(found.status == 200 || found.status == 404, "{found:?}");
}

/// Its names were of another kind.
#[test]
fn metadata_of_an_earlier_version_is_answered() {
    let replica = Replica::start();
    let ms = timestamp_in(0) >> 10;
    let v = format!(r#"{{"stamp":[{ms},3],"clocks":{{"0/s0":{{"127.0.0.1:9@1f":7}}}}}}"#);
    let put = put("k", "1", &Metadata::raw(v)).header("Prefer", "wait=15");
    replica.request(&put).expect_result(201, "created");
}

#[test]
fn a_write_is_stamped_above_what_its_metadata_saw() {
    let replica = Replica::start();
    let v = Metadata::with_timestamp(timestamp_in(30_000));
    let written = replica.put("k", "1", &v).expect_status(201).metadata();
    assert!(written.timestamp() > v.timestamp(), "{written:?} {v:?}");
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
    let v = Metadata::unsatisfiable();
    let request = Request::new("GET", "/kvs/k")
        .header("Causal-Metadata", "null")
        .header("Causal-Metadata", v.text());
    replica.request(&request).expect_status(503);
}

#[test]
fn header_lines_that_a_proxy_has_joined_count_as_several() {
    let replica = Replica::start();
    let own = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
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
    let unmet = own.with_future_write();
    for line in ["null, V", "V,null", ", ,V ,", "{},V", "V, V"] {
        let line = line.replace('V', unmet.text());
        with_header(&replica, "GET", "k", &line).expect_status(503);
    }
    with_header(&replica, "GET", "k", " , ,").expect_result(200, "found");
}

/// What the log says of a member that was probably meant to be `causal-metadata`.
fn slips(replica: &Replica) -> Vec<String> {
    let log = replica.log();
    let lines = log.lines().filter(|line| line.contains("instead of"));
    lines.map(str::to_owned).collect()
}

#[test]
fn a_member_that_is_nearly_called_causal_metadata_is_named_in_the_log_once_a_minute() {
    for name in [
        "casual-metadata",
        "causal_metadata",
        "causalMetadata",
        "Causal-Metadata",
        "causal-metdata",
        "caussal-metadata",
    ] {
        let replica = Replica::start();
        let body = format!(r#"{{"value":1,"id":7,"{name}":{{"stamp":1}}}}"#);
        for status in [201, 200] {
            let put = Request::new("PUT", "/kvs/k").body(body.clone());
            replica.request(&put).expect_status(status);
        }
        let said = slips(&replica);
        assert_eq!(said.len(), 1, "{said:?}");
        for word in ["WARN", name, "causal-metadata", "127.0.0.1"] {
            assert!(said[0].contains(word), "{word}: {said:?}");
        }
    }
}

#[test]
fn who_sends_metadata_may_have_members_of_any_name_besides() {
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
    assert_eq!(slips(&replica), [""; 0]);
}
