//! Malformed, oddly encoded and compressed request bodies (contract §2).

use crate::support::{Metadata, Replica, Request, Response, ports};

const NOT_AN_OBJECT: &str = "Request body is not a JSON object";
const NO_VALUE: &str = "PUT request does not specify a value";
const BAD_ADDRESS: &str = "socket-address is missing or malformed";
const BAD_COUNT: &str = "shard-count is missing or malformed";

/// Bodies that are not JSON objects.
const NON_OBJECTS: &[&[u8]] = &[
    b"null",
    b"[]",
    b"[{\"value\":1}]",
    b"[1,null]",
    b"\"value\"",
    b"1",
    b"true",
    b"{",
    b"{\"value\":1",
    b"{\"value\":}",
    b"{\"value\":1}}",
    b"{\"value\":1} x",
    b"{'value':1}",
    b"{\"value\":01}",
    b"{\"value\":NaN}",
    b"{\"value\":\"\n\"}",
    b"value=1",
    b"{\"value\":\"\xff\"}",
    b"\xff\xfe",
];

#[test]
fn a_put_whose_body_is_not_an_object_is_refused() {
    let replica = Replica::start();
    for body in NON_OBJECTS {
        let response = replica.request(&Request::new("PUT", "/kvs/k").body(*body));
        let response = response.expect_error(400, NO_VALUE);
        assert!(response.member("detail").is_some(), "{response:?}");
    }
    replica.get("k", &Metadata::none()).expect_status(404);
}

#[test]
fn a_put_without_a_body_is_refused() {
    let replica = Replica::start();
    let none = Request::new("PUT", "/kvs/k");
    replica.request(&none).expect_error(400, NO_VALUE);
    let empty = Request::new("PUT", "/kvs/k").body("");
    replica.request(&empty).expect_error(400, NO_VALUE);
}

#[test]
fn a_put_without_a_value_member_is_refused() {
    let replica = Replica::start();
    for body in [
        "{}",
        r#"{"causal-metadata":null}"#,
        r#"{"Value":1}"#,
        r#"{"values":1,"val":2}"#,
    ] {
        let response = replica.request(&Request::new("PUT", "/kvs/k").body(body));
        response.expect_error(400, NO_VALUE);
    }
}

#[test]
fn the_detail_distinguishes_a_missing_value_from_a_body_that_is_not_an_object() {
    let replica = Replica::start();
    let detail = |body: &str| {
        let response = replica.request(&Request::new("PUT", "/kvs/k").body(body));
        response
            .expect_error(400, NO_VALUE)
            .member("detail")
            .unwrap()
    };
    assert_ne!(detail("[]"), detail("{}"));
    assert_ne!(detail("not json"), detail("{}"));
}

#[test]
fn a_get_or_delete_whose_body_is_not_an_object_is_refused() {
    let replica = Replica::start();
    replica.create("k", "1");
    for body in NON_OBJECTS {
        for method in ["GET", "DELETE"] {
            let response = replica.request(&Request::new(method, "/kvs/k").body(*body));
            response.expect_error(400, NOT_AN_OBJECT);
        }
    }
    replica.get("k", &Metadata::none()).expect_status(200);
}

#[test]
fn white_space_around_a_body_does_not_matter() {
    let replica = Replica::start();
    let put = Request::new("PUT", "/kvs/k").body(" \r\n\t{ \"value\" :\t1 } \n");
    replica.request(&put).expect_result(201, "created");
    let get = Request::new("GET", "/kvs/k").body("\n{ }\n");
    replica.request(&get).expect_result(200, "found");
}

#[test]
fn member_names_are_compared_after_unescaping() {
    let replica = Replica::start();
    let metadata = replica.create("k", "0");
    let unsatisfied = metadata.with_future_write();
    let put = Request::new("PUT", "/kvs/k").body(r#"{"v\u0061lue":1}"#);
    replica.request(&put).expect_result(200, "replaced");
    let body = format!(r#"{{"causal\u002dmetadata":{}}}"#, unsatisfied.text());
    replica
        .request(&Request::new("GET", "/kvs/k").body(body))
        .expect_status(503);
}

#[test]
fn a_duplicate_member_gets_a_json_response_and_the_replica_keeps_working() {
    let replica = Replica::start();
    for body in [
        r#"{"value":1,"value":2}"#,
        r#"{"value":1,"causal-metadata":null,"causal-metadata":7}"#,
    ] {
        let response = replica.request(&Request::new("PUT", "/kvs/k").body(body));
        let detail = response.expect_error(400, NO_VALUE).member("detail");
        assert!(detail.unwrap().contains("duplicate"), "{body}");
    }
    replica.create("k", "3");
    assert_eq!(
        replica.get("k", &Metadata::none()).member("value").unwrap(),
        "3"
    );
}

/// Returns, for each route that takes a body: the method, the path, a valid body, and the error for
/// an unreadable body.
fn requests(replica: &Replica) -> [(&'static str, &'static str, String, &'static str); 7] {
    let address = format!(r#"{{"socket-address":"{}"}}"#, replica.name());
    let absent = format!(r#"{{"socket-address":"{}"}}"#, ports::unused_address());
    [
        ("PUT", "/kvs/k", r#"{"value":"é"}"#.to_owned(), NO_VALUE),
        ("GET", "/kvs/k", "{}".to_owned(), NOT_AN_OBJECT),
        ("DELETE", "/kvs/k", "{}".to_owned(), NOT_AN_OBJECT),
        ("PUT", "/view", address.clone(), BAD_ADDRESS),
        ("DELETE", "/view", absent, BAD_ADDRESS),
        ("PUT", "/shard/add-member/s0", address, BAD_ADDRESS),
        (
            "PUT",
            "/shard/reshard",
            r#"{"shard-count":2}"#.to_owned(),
            BAD_COUNT,
        ),
    ]
}

#[test]
fn a_byte_order_mark_before_a_body_does_not_matter() {
    let plain = Replica::start();
    let marked = Replica::start();
    let outcome = |response: &Response| response.member("result").or(response.member("error"));
    let without = requests(&plain).map(|(method, path, body, _)| {
        let response = plain.request(&Request::new(method, path).body(body));
        (response.status, outcome(&response))
    });
    let with = requests(&marked).map(|(method, path, body, _)| {
        let response = marked.request(&Request::new(method, path).body(format!("\u{feff}{body}")));
        (response.status, outcome(&response))
    });
    let statuses = with.each_ref().map(|(status, _)| *status);
    assert_eq!(statuses, [201, 200, 200, 200, 404, 200, 400]);
    assert_eq!(with, without);
    let alone = Request::new("GET", "/kvs/k").body("\u{feff}\r\n");
    marked
        .request(&alone)
        .expect_error(404, "Key does not exist");
}

/// Encodes `text` as UTF-16 and UTF-32, in both byte orders, with and without a byte order mark.
fn wide_encodings(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let mut bodies = Vec::new();
    for text in [text.to_owned(), format!("\u{feff}{text}")] {
        let utf16 = || text.encode_utf16();
        let utf32 = || text.chars().map(u32::from);
        bodies.push(("UTF-16", utf16().flat_map(u16::to_le_bytes).collect()));
        bodies.push(("UTF-16", utf16().flat_map(u16::to_be_bytes).collect()));
        bodies.push(("UTF-32", utf32().flat_map(u32::to_le_bytes).collect()));
        bodies.push(("UTF-32", utf32().flat_map(u32::to_be_bytes).collect()));
    }
    bodies
}

#[test]
fn a_body_in_utf_16_or_utf_32_is_refused_with_the_advice_to_send_utf_8() {
    let replica = Replica::start();
    for (method, path, body, error) in requests(&replica) {
        for (encoding, body) in wide_encodings(&body) {
            let response = replica.request(&Request::new(method, path).body(body));
            let response = response.expect_error(400, error);
            let detail = response.member("detail").unwrap();
            assert!(
                detail.contains(encoding) && detail.contains("UTF-8"),
                "{detail}"
            );
        }
    }
    replica.get("k", &Metadata::none()).expect_status(404);
}

#[test]
fn a_body_that_cannot_be_read_is_explained_on_every_route() {
    let replica = Replica::start();
    for (method, path, _, error) in requests(&replica) {
        for (body, cause) in [
            ("{'value':1}", "double quotes"),
            ("{“value”:1}", "double quotes"),
            ("{value:1}", "double quotes"),
            (r#"{\"value\":1}"#, "double quotes"),
            (r#"{"value":‘x’}"#, "double quotes"),
            ("{\r\n  \"value\": ’x’\r\n}\r\n", "line 2 column 12"),
            ("{\"a\":1,}", "trailing comma"),
            ("{\"value\":\"a\nb\"}", "control character"),
            ("value=1", "form"),
            ("--x\r\nContent-Disposition: form-data", "form"),
            ("{value=1}", "double quotes"),
            ("'{value:1}'", "send an object"),
            ("{\"value\":\"a\"", "EOF"),
            ("[]", "expected a JSON object"),
        ] {
            let response = replica.request(&Request::new(method, path).body(body));
            let response = response.expect_error(400, error);
            let detail = response.member("detail").unwrap_or_default();
            assert!(detail.contains(cause), "{body}: {detail}");
        }
        let latin = Request::new(method, path).body(*b"{\"value\":\"caf\xe9\",}");
        let response = replica.request(&latin).expect_error(400, error);
        assert!(response.member("detail").unwrap().contains("not UTF-8"));
    }
}

#[test]
fn valid_json_without_an_address_or_count_is_refused_without_a_detail() {
    let replica = Replica::start();
    for (method, path, _, error) in &requests(&replica)[3..] {
        for body in ["", "{}", r#"{"socket-address":7,"shard-count":"x"}"#] {
            let response = replica.request(&Request::new(method, path).body(body));
            assert_eq!(response.status, 400);
            assert_eq!(response.text(), format!(r#"{{"error":"{error}"}}"#));
        }
    }
}

#[test]
fn a_compressed_body_is_refused_and_the_detail_names_its_encoding() {
    let replica = Replica::start();
    let encodings = [
        "gzip",
        "deflate",
        "br",
        "zstd",
        "GZIP",
        "gzip, br",
        "identity, gzip",
    ];
    for (method, path, body, _) in requests(&replica) {
        for encoding in encodings {
            let request = Request::new(method, path).header("Content-Encoding", encoding);
            let response = replica.request(&request.body(body.clone()));
            let response = response.expect_error(415, "Content-Encoding is not supported");
            assert!(response.member("detail").unwrap().contains(encoding));
            assert_eq!(response.header("accept-encoding"), Some("identity"));
        }
    }
    replica.get("k", &Metadata::none()).expect_status(404);
}

#[test]
fn a_content_encoding_that_means_no_compression_is_accepted() {
    let replica = Replica::start();
    replica.create("k", "0");
    for encoding in ["identity", "", "Identity", "identity, identity", "UTF-8"] {
        let put = Request::new("PUT", "/kvs/k").header("Content-Encoding", encoding);
        let status = replica.request(&put.body(r#"{"value":1}"#)).status;
        assert_eq!(status, 200, "{encoding}");
    }
    let without_body = Request::new("GET", "/kvs/k").header("Content-Encoding", "gzip");
    replica.request(&without_body).expect_result(200, "found");
}
