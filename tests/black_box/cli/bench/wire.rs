//! `causet bench` against a scripted server: the requests that it sends, and its handling of
//! unusual responses.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use super::{bench, command, count, result};
use crate::support::run;

#[derive(Debug, Clone)]
struct Received {
    /// The number of the request on its connection, from 0.
    turn: usize,
    /// The method and the target.
    line: String,
    has_token: bool,
    body: String,
}

type Script = fn(&Received) -> String;

/// A server that keeps connections open and records its requests. It runs until the process exits.
struct Server {
    address: String,
    received: Arc<Mutex<Vec<Received>>>,
}

/// A script ends its response with this to close the connection.
const CLOSE: &str = "\0";

impl Server {
    fn start(script: Script) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let received = Arc::<Mutex<Vec<Received>>>::default();
        let log = Arc::clone(&received);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let log = Arc::clone(&log);
                thread::spawn(move || serve(&stream, script, &log));
            }
        });
        Self { address, received }
    }

    fn received(&self) -> Vec<Received> {
        self.received.lock().unwrap().clone()
    }

    /// Returns each request as its line and its body.
    fn transcript(&self) -> Vec<String> {
        let text = |it: &Received| format!("{} {}", it.line, it.body).trim_end().to_owned();
        self.received().iter().map(text).collect()
    }
}

fn serve(mut stream: &TcpStream, script: Script, log: &Mutex<Vec<Received>>) -> io::Result<()> {
    let mut input = BufReader::new(stream);
    for turn in 0.. {
        let lines = input.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let header = |name| head.iter().find_map(|line| line.strip_prefix(name));
        let line = head.first().ok_or(io::ErrorKind::UnexpectedEof)?;
        let mut body = vec![0; header("Content-Length: ").map_or(0, |it| it.parse().unwrap())];
        input.read_exact(&mut body)?;
        let request = Received {
            turn,
            line: line.trim_end_matches(" HTTP/1.1").to_owned(),
            has_token: header("Authorization: ").is_some(),
            body: String::from_utf8(body).unwrap(),
        };
        let response = script(&request);
        log.lock().unwrap().push(request);
        stream.write_all(response.trim_end_matches(CLOSE).as_bytes())?;
        if response.ends_with(CLOSE) {
            break;
        }
    }
    Ok(())
}

fn response(status: u16, body: &str) -> String {
    format!(
        "HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// The flags of a run that only measures, with one key.
const MEASURE: &str = "--no-fill --keep --keys=1 --prefix=k --json";

#[test]
fn each_connection_sends_back_its_latest_metadata_unless_told_not_to() {
    let script: Script = |it| response(200, &format!(r#"{{"causal-metadata":[{}]}}"#, it.turn));
    let flags = format!("{MEASURE} --connections=3 --duration=0.2 --reads=100");
    let server = Server::start(script);
    let result = result(&bench(&server.address, &flags).expect_code(0));
    // The check before the run is one more request.
    assert_eq!(
        server.received().len() as u64,
        count(&result, "/requests") + 1
    );
    for request in server.received() {
        let previous = request.turn.checked_sub(1);
        let metadata = previous.map_or("null".to_owned(), |turn| format!("[{turn}]"));
        assert_eq!(request.line, "GET /kvs/k0000000000000000");
        assert_eq!(request.body, format!(r#"{{"causal-metadata":{metadata}}}"#));
    }
    let server = Server::start(script);
    bench(&server.address, &format!("{flags} --no-metadata")).expect_code(0);
    assert!(server.received().iter().all(|it| it.body.is_empty()));
}

#[test]
fn chunks_and_closed_connections_fail_no_request() {
    let scripts: [Script; 5] = [
        |_| "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n".to_owned(),
        |_| format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{{}}{CLOSE}"),
        |_| format!("HTTP/1.0 200 OK\r\n\r\n{{}}{CLOSE}"),
        |_| response(200, "{}") + CLOSE,
        |it| response(if it.turn == 0 { 200 } else { 408 }, "{}"),
    ];
    for script in scripts {
        let flags = format!("{MEASURE} --connections=1 --duration=0.1 --rate=100");
        let result = result(&bench(&Server::start(script).address, &flags).expect_code(0));
        assert_eq!(result["succeeded"], result["requests"], "{result}");
        assert_eq!(count(&result, "/requests") + count(&result, "/unsent"), 10);
    }
}

#[test]
fn refusals_and_failures_are_counted_apart_and_their_keys_are_not_deleted() {
    let server = Server::start(|it| match it.turn {
        0 => response(404, r#"{"error":"Key does not exist"}"#),
        turn if turn % 2 == 1 => response(507, r#"{"error":"Store is full"}"#),
        _ => "HTTP/1.1 503 X\r\nRetry-After: 1\r\nContent-Length: 0\r\n\r\n".to_owned(),
    });
    let flags = "--no-fill --connections=1 --reads=0 --duration=0.2 --json";
    let output = bench(&server.address, flags).expect_code(1);
    assert_eq!(output.last_stderr_line(), "causet: no request succeeded");
    let result = result(&output);
    let (requests, failed) = (count(&result, "/requests"), count(&result, "/failed"));
    assert_eq!(failed, requests.div_ceil(2));
    assert_eq!(count(&result, "/failures/507 Store is full"), failed);
    assert_eq!(count(&result, "/statuses/507"), failed);
    assert_eq!(count(&result, "/refusals/requests"), requests - failed);
    assert!(
        server
            .received()
            .iter()
            .all(|it| !it.line.starts_with("DELETE"))
    );
}

#[test]
fn an_open_loop_ends_although_the_server_is_silent_and_counts_the_unsent() {
    let server = Server::start(|it| match it.line.as_bytes()[0] {
        b'P' => String::new(),
        _ => response(200, "{}"),
    });
    let flags =
        "--no-fill --keys=1 --prefix=k --json --connections=1 --reads=0 --duration=0.2 --rate=1000";
    let result = result(&bench(&server.address, flags).expect_code(1));
    assert_eq!(
        [count(&result, "/failed"), count(&result, "/unsent")],
        [1, 199]
    );
    // The write may have been applied.
    assert_eq!(server.received()[2].line, "DELETE /kvs/k0000000000000000");
}

#[test]
fn a_failed_clean_up_names_the_keys_that_remain() {
    let server = Server::start(|it| match it.line.as_bytes()[0] {
        b'D' => response(500, "broken"),
        _ => response(200, r#"{"keys":[]}"#),
    });
    let output = bench(
        &server.address,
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
        let server = Server::start(|_| response(200, r#"{"header":{},"KEYS":[]}"#));
        let flags = format!(
            "--api={api} --prefix=a/ --keys=1 --value-bytes=0 --duration=0 --connections=1"
        );
        let mut command = command(&server.address, &flags);
        command.env("CAUSET_TOKEN", "secret");
        run(command).expect_code(0);
        assert_eq!(server.transcript(), expected);
        assert!(server.received().iter().all(|it| !it.has_token));
    }
}
