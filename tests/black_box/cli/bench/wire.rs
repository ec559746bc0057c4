//! `causet bench` against a scripted server: the requests that it sends, and its handling of
//! unusual responses.

use std::sync::{Arc, Mutex};

use super::{bench, command, count, result, spawn};
use crate::support::listener::Server;
use crate::support::scripted_http::{self, Incoming, Reply};
use crate::support::workloads::finish_bench;
use crate::support::{Finished, run};

type Script = fn(&Incoming) -> Reply;

/// A scripted server that records its requests.
struct Recorder {
    server: Server,
    received: Arc<Mutex<Vec<Incoming>>>,
}

impl Recorder {
    fn start(script: Script) -> Self {
        let received = Arc::<Mutex<Vec<Incoming>>>::default();
        let log = Arc::clone(&received);
        let server = scripted_http::start(move |request| {
            log.lock().unwrap().push(request.clone());
            script(request)
        });
        Self { server, received }
    }

    fn url(&self) -> String {
        self.server.url()
    }

    /// Runs `causet bench` until it has measured a few requests.
    #[track_caller]
    fn measure(&self, flags: &str) -> Finished {
        let requests = || {
            u32::try_from(self.received.lock().unwrap().len())
                .unwrap()
                .into()
        };
        finish_bench(spawn(&self.url(), flags), 10, requests)
    }

    fn received(&self) -> Vec<Incoming> {
        self.received.lock().unwrap().clone()
    }

    fn transcript(&self) -> Vec<String> {
        self.received().iter().map(summary).collect()
    }
}

/// Returns the method, the target and the body of a request.
fn summary(request: &Incoming) -> String {
    let body = String::from_utf8_lossy(&request.body);
    let text = format!("{} {} {body}", request.method, request.target);
    text.trim_end().to_owned()
}

/// The flags of a run that only measures, with one key.
const MEASURE: &str = "--no-fill --keep --keys=1 --prefix=k --json";

#[test]
fn each_connection_sends_back_its_latest_metadata_unless_told_not_to() {
    let script: Script = |it| Reply::new(200, format!(r#"{{"causal-metadata":[{}]}}"#, it.turn));
    let flags = format!("{MEASURE} --connections=3 --reads=100");
    let server = Recorder::start(script);
    let result = result(&server.measure(&flags));
    // The check before the run is one more request.
    assert_eq!(
        server.received().len() as u64,
        count(&result, "/requests") + 1
    );
    for request in server.received() {
        let previous = request.turn.checked_sub(1);
        let metadata = previous.map_or("null".to_owned(), |turn| format!("[{turn}]"));
        let expected = format!(r#"GET /kvs/k0000000000000000 {{"causal-metadata":{metadata}}}"#);
        assert_eq!(summary(&request), expected);
    }
    let server = Recorder::start(script);
    server.measure(&format!("{flags} --no-metadata"));
    assert!(server.received().iter().all(|it| it.body.is_empty()));
}

#[test]
fn chunks_and_closed_connections_fail_no_request() {
    let scripts: [Script; 5] = [
        |_| Reply::raw("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n"),
        |_| Reply::with_headers(200, "Connection: close\r\n", "{}").then_close(),
        |_| Reply::raw("HTTP/1.0 200 OK\r\n\r\n{}").then_close(),
        |_| Reply::new(200, "{}").then_close(),
        |it| Reply::new(if it.turn == 0 { 200 } else { 408 }, "{}"),
    ];
    for script in scripts {
        let flags = format!("{MEASURE} --connections=1 --rate=100");
        let result = result(&Recorder::start(script).measure(&flags));
        assert_eq!(result["succeeded"], result["requests"], "{result}");
    }
}

#[test]
fn a_run_ends_by_itself_after_its_duration() {
    let server = Recorder::start(|_| Reply::new(200, "{}"));
    let flags = format!("{MEASURE} --connections=1 --duration=0.5 --rate=20");
    let result = result(&bench(&server.url(), &flags).expect_code(0));
    assert_eq!(result["seconds"], 0.5);
    assert_eq!(count(&result, "/requests") + count(&result, "/unsent"), 10);
}

#[test]
fn refusals_and_failures_are_counted_apart_and_their_keys_are_not_deleted() {
    let server = Recorder::start(|it| match it.turn {
        0 => Reply::new(404, r#"{"error":"Key does not exist"}"#),
        turn if turn % 2 == 1 => Reply::new(507, r#"{"error":"Store is full"}"#),
        _ => Reply::with_headers(503, "Retry-After: 1\r\n", ""),
    });
    let result = result(&server.measure("--no-fill --connections=1 --reads=0 --json"));
    let requests = count(&result, "/requests");
    let failed = count(&result, "/failed");
    assert_eq!(failed, requests.div_ceil(2));
    assert_eq!(count(&result, "/failures/507 Store is full"), failed);
    assert_eq!(count(&result, "/statuses/507"), failed);
    assert_eq!(count(&result, "/refusals/requests"), requests - failed);
    assert!(server.received().iter().all(|it| it.method != "DELETE"));
}

#[test]
fn an_open_loop_ends_although_the_server_is_silent_and_counts_the_unsent() {
    let server = Recorder::start(|it| match it.method.as_str() {
        "PUT" => Reply::raw(""),
        _ => Reply::new(200, "{}"),
    });
    let flags =
        "--no-fill --keys=1 --prefix=k --json --connections=1 --reads=0 --duration=0.2 --rate=1000";
    let output = bench(&server.url(), flags).expect_code(1);
    assert_eq!(output.last_stderr_line(), "causet: no request succeeded");
    let result = result(&output);
    assert_eq!(
        [count(&result, "/failed"), count(&result, "/unsent")],
        [1, 199]
    );
    // The write may have been applied.
    let transcript = server.transcript();
    assert!(
        transcript[2].starts_with("DELETE /kvs/k0000000000000000 "),
        "{transcript:?}"
    );
}

#[test]
fn a_failed_clean_up_names_the_keys_that_remain() {
    let server = Recorder::start(|it| match it.method.as_str() {
        "DELETE" => Reply::new(500, "broken"),
        _ => Reply::new(200, r#"{"keys":[]}"#),
    });
    let output = bench(
        &server.url(),
        "--keys=5 --prefix=k --duration=0 --connections=2",
    )
    .expect_code(1);
    let expected = r#"the clean-up failed, so 5 keys under "k" may remain"#;
    assert!(output.last_stderr_line().contains(expected), "{output:?}");
}

#[test]
fn webdis_and_etcd_get_their_own_forms_and_no_token() {
    let webdis = [
        "GET /GET/a%2F0000000000000000",
        "GET /KEYS/%5Ca%5C%2F*",
        "PUT /SET/a%2F0000000000000000",
        "GET /DEL/a%2F0000000000000000",
    ];
    let etcd = [
        r#"POST /v3/kv/range {"key":"YS8wMDAwMDAwMDAwMDAwMDAw","serializable":true}"#,
        r#"POST /v3/kv/range {"key":"YS8=","keys_only":true,"limit":1,"range_end":"YTA="}"#,
        r#"POST /v3/kv/put {"key":"YS8wMDAwMDAwMDAwMDAwMDAw","value":""}"#,
        r#"POST /v3/kv/deleterange {"key":"YS8wMDAwMDAwMDAwMDAwMDAw"}"#,
    ];
    for (api, expected) in [("webdis", webdis), ("etcd", etcd)] {
        let server = Recorder::start(|_| Reply::new(200, r#"{"header":{},"KEYS":[]}"#));
        let flags = format!(
            "--api={api} --prefix=a/ --keys=1 --value-bytes=0 --duration=0 --connections=1"
        );
        let mut command = command(&server.url(), &flags);
        command.env("CAUSET_TOKEN", "secret");
        run(command).expect_code(0);
        assert_eq!(server.transcript(), expected);
        assert!(
            server
                .received()
                .iter()
                .all(|it| it.header("authorization").is_none())
        );
    }
}
