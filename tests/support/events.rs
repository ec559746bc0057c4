//! A client of `GET /watch` that reads the server-sent events and keeps a copy of the keys.
//!
//! It is stricter than a browser: every event must consist of exactly one `event`, one `id` and one
//! `data` line. It reads from its socket only when a test asks for an event.

use std::fmt;
use std::io::{BufRead, ErrorKind};

use serde_json::Value;

use super::contents::Contents;
use super::endpoint::Endpoint;
use super::http::{Connection, Request, Response};
use super::metadata::Metadata;
use super::waiting::{TIMEOUT, eventually, now};

/// Builds the request for a watch. `query` is sent unescaped.
pub(crate) fn watch(query: &str) -> Request {
    Request::new("GET", &format!("/watch?{query}"))
}

/// One event. Its debug form is its name and its key, as in `put k`.
#[derive(Clone)]
pub(crate) struct Event {
    pub(crate) name: String,
    /// The cursor.
    pub(crate) id: String,
    pub(crate) data: Value,
}

impl Event {
    /// Parses the lines of one event. Returns `None` for a comment.
    fn parse(text: &str) -> Option<Self> {
        // A carriage return also ends a line of an event stream.
        assert!(!text.contains('\r'), "{text:.600}");
        let lines: Vec<&str> = text.split('\n').collect();
        let field = |line: usize, name| lines[line].strip_prefix(name).expect(name);
        if lines == [":"] {
            return None;
        }
        assert_eq!(lines.len(), 3, "{text:.600}");
        Some(Self {
            name: field(0, "event: ").to_owned(),
            id: field(1, "id: ").to_owned(),
            data: serde_json::from_str(field(2, "data: ")).expect("JSON data"),
        })
    }

    pub(crate) fn key(&self) -> Option<&str> {
        self.data["key"].as_str()
    }

    pub(crate) fn metadata(&self) -> Metadata {
        Metadata::raw(self.data["causal-metadata"].to_string())
    }

    pub(crate) fn is_synced(&self) -> bool {
        self.name == "synced"
    }
}

impl fmt::Debug for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.key() {
            Some(key) => write!(f, "{} {key}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// Returns the debug forms of all events except `synced`.
pub(crate) fn changes(events: &[Event]) -> Vec<String> {
    let changes = events.iter().filter(|event| !event.is_synced());
    changes.map(|event| format!("{event:?}")).collect()
}

/// The state that a client keeps between two connections.
#[derive(Debug, Clone)]
pub(crate) struct Position {
    query: String,
    /// The `id` of the last event.
    pub(crate) cursor: String,
    /// The result of all events so far. A watch without values has `null` for each key.
    pub(crate) copy: Contents,
}

impl Position {
    /// Builds the request that resumes the watch.
    pub(crate) fn request(&self) -> Request {
        watch(&self.query).header("Last-Event-ID", &self.cursor)
    }

    /// Resumes the watch at `to`. Retries while the node refuses it.
    #[track_caller]
    pub(crate) fn resume(&self, to: &Endpoint) -> Watcher {
        let open = || Watcher::open(to, &self.request());
        let mut watcher = eventually(TIMEOUT, "the watch resumes", open);
        watcher.position = self.clone();
        watcher
    }

    fn apply(&mut self, event: &Event) {
        self.cursor.clone_from(&event.id);
        match (event.name.as_str(), event.key()) {
            ("reset", None) => self.copy.clear(),
            ("put", Some(key)) => drop(self.copy.insert(key.into(), event.data["value"].clone())),
            ("delete", Some(key)) => drop(self.copy.remove(key)),
            ("synced", None) => {}
            _ => panic!("unknown event: {event:?}"),
        }
    }
}

/// An open watch. Dropping it closes the connection.
#[derive(Debug)]
pub(crate) struct Watcher {
    pub(crate) connection: Connection,
    /// The status and the headers.
    pub(crate) head: Response,
    /// The bytes that follow the last event.
    unparsed: Vec<u8>,
    position: Position,
}

impl Watcher {
    /// Sends `request`. The error is the response if its status is not 200.
    #[track_caller]
    pub(crate) fn open(to: &Endpoint, request: &Request) -> Result<Self, Response> {
        let mut connection = to.connect();
        connection.send_request(request).expect("a sent request");
        let head = connection.read_head().expect("a response");
        if head.status != 200 {
            return Err(connection.read_body(head).expect("a complete response"));
        }
        assert_eq!(head.header("transfer-encoding"), Some("chunked"));
        Ok(Self {
            connection,
            head,
            unparsed: Vec::new(),
            position: Position {
                query: String::new(),
                cursor: String::new(),
                copy: Contents::new(),
            },
        })
    }

    /// Opens a watch that can be resumed from its [`Watcher::position`]. Reads no event.
    #[track_caller]
    pub(crate) fn start(to: &Endpoint, query: &str) -> Self {
        let mut watcher = Self::open(to, &watch(query)).expect("the watch opens");
        query.clone_into(&mut watcher.position.query);
        watcher
    }

    /// Like [`Watcher::start`], and reads up to the first `synced`.
    #[track_caller]
    pub(crate) fn synced(to: &Endpoint, query: &str) -> Self {
        let mut watcher = Self::start(to, query);
        watcher.until_synced();
        watcher
    }

    pub(crate) fn position(&self) -> Position {
        self.position.clone()
    }

    /// Waits for the next event. Returns `None` if the stream has ended, cleanly or not.
    pub(crate) fn next_event(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = Event::parse(&self.next_block()?) {
                self.position.apply(&event);
                return Some(event);
            }
        }
    }

    /// Returns the text before the next empty line.
    fn next_block(&mut self) -> Option<String> {
        let mut searched = 0;
        loop {
            if let Some(offset) = find_empty_line(&self.unparsed[searched..]) {
                let rest = self.unparsed.split_off(searched + offset + 2);
                let mut block = std::mem::replace(&mut self.unparsed, rest);
                block.truncate(searched + offset);
                return Some(String::from_utf8(block).expect("an event in UTF-8"));
            }
            searched = self.unparsed.len().saturating_sub(1);
            match self
                .connection
                .read_chunk(&mut self.unparsed)
                .map_err(|it| it.kind())
            {
                Ok(true) => {}
                Ok(false) | Err(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
                    return None;
                }
                Err(error) => panic!("the stream is silent or malformed: {error}"),
            }
        }
    }

    /// Returns the events up to the first that satisfies `is_last`, and including it. `is_last` gets
    /// `None` at the end of the stream. Panics if any other event arrives after [`TIMEOUT`].
    #[track_caller]
    fn read_until(
        &mut self,
        what: &str,
        is_last: impl Fn(Option<&Event>, &Contents) -> bool,
    ) -> Vec<Event> {
        let start = now();
        let mut events = Vec::new();
        loop {
            let event = self.next_event();
            let is_done = is_last(event.as_ref(), &self.position.copy);
            let has_ended = event.is_none();
            events.extend(event);
            if is_done {
                return events;
            }
            assert!(
                start.elapsed() < TIMEOUT,
                "not in time: {what}; got {events:?}"
            );
            assert!(!has_ended, "the stream ended before {what}; got {events:?}");
        }
    }

    /// Returns the events up to the next that satisfies `is_last`, and including it.
    #[track_caller]
    pub(crate) fn until(&mut self, what: &str, is_last: impl Fn(&Event) -> bool) -> Vec<Event> {
        self.read_until(what, |event, _| event.is_some_and(&is_last))
    }

    #[track_caller]
    pub(crate) fn until_synced(&mut self) -> Vec<Event> {
        self.until("synced", Event::is_synced)
    }

    /// Returns the events up to a `synced` at which the copy is `expected`.
    #[track_caller]
    pub(crate) fn until_copy_is(&mut self, expected: &Contents) -> Vec<Event> {
        self.read_until("the expected copy", |event, copy| {
            event.is_some_and(Event::is_synced) && copy == expected
        })
    }

    #[track_caller]
    pub(crate) fn until_end(&mut self) -> Vec<Event> {
        self.read_until("the end", |event, _| event.is_none())
    }

    /// Asserts that the next event other than `synced` has the debug form `expected`, and returns it.
    #[track_caller]
    pub(crate) fn expect(&mut self, expected: &str) -> Event {
        let mut events = self.until(expected, |event| !event.is_synced());
        assert_eq!(changes(&events), [expected]);
        events.pop().expect("the last event")
    }
}

/// Returns the position of the first two consecutive newlines. It uses the standard library's
/// search, because an unoptimized loop over a large value takes seconds.
fn find_empty_line(bytes: &[u8]) -> Option<usize> {
    let mut rest = bytes;
    while rest.skip_until(b'\n').expect("a slice can be read") > 0 {
        if rest.starts_with(b"\n") {
            return Some(bytes.len() - rest.len() - 1);
        }
    }
    None
}
