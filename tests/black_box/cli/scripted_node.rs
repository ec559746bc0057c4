//! A server whose responses a test chooses.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use crate::support::{Replica, Request, http};

/// Starts a server that maps each request target to a status and a body, and returns its URL. It
/// runs until the test process exits.
pub(super) fn start(respond: impl Fn(&str) -> (u16, String) + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let respond = Arc::new(respond);
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let respond = Arc::clone(&respond);
            thread::spawn(move || serve_one_request(&stream, &*respond));
        }
    });
    url
}

/// Starts a server that passes GET requests to `replica`, and lets `edit` change the status and the
/// body of the responses for `path`. Unless `path` names it, the server has no `/status`, like an
/// older release, so `causet status` asks for each part of a report by its own route.
pub(super) fn editing(
    replica: &Replica,
    path: &'static str,
    edit: fn(&mut u16, &mut String),
) -> String {
    let upstream = replica.client_address();
    start(move |target| {
        let response = http::request(upstream, &Request::new("GET", target)).unwrap();
        let (mut status, mut body) = (response.status, response.text().to_owned());
        if target == path {
            edit(&mut status, &mut body);
        } else if target.starts_with("/status") {
            (status, body) = (404, r#"{"error":"No such route"}"#.to_owned());
        }
        (status, body)
    })
}

fn serve_one_request(
    mut stream: &TcpStream,
    respond: &dyn Fn(&str) -> (u16, String),
) -> io::Result<()> {
    let mut input = BufReader::new(stream);
    let lines = input.by_ref().lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let target = head.first().and_then(|line| line.split(' ').nth(1));
    let (status, body) = respond(target.ok_or(io::ErrorKind::UnexpectedEof)?);
    let fields = format!("Content-Length: {}\r\nConnection: close", body.len());
    write!(
        stream,
        "HTTP/1.1 {status} Scripted\r\n{fields}\r\n\r\n{body}"
    )?;
    // Closing a socket with an unread request body would reset the connection.
    io::copy(&mut input, &mut io::sink()).map(drop)
}
