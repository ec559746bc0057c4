//! A mock server that implements the key API with a chosen fault.

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use super::mock_patches::{PatchFault, PatchedKeys};

/// The way in which a mock store misbehaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Every GET returns the first value that the key ever had.
    StaleReads,
    /// The store loses all data at the Nth request, and then refuses metadata from before the loss.
    LosesDataAt(u64),
    /// Every request gets status 500.
    AlwaysFails,
    /// Every request that carries metadata gets status 503.
    RefusesMetadata,
    /// Every second request gets status 503 if it carries metadata.
    RefusesAtTimes,
    /// The store is at level 2, and has this fault in its counters and sets. With any other fault,
    /// it is a release without levels.
    Patches(PatchFault),
}

#[derive(Debug)]
struct State {
    requests: u64,
    /// Increases each time the store loses its data. The store returns this number as its metadata.
    generation: u64,
    values: HashMap<String, Vec<Value>>,
    patched: PatchedKeys,
}

/// Starts a mock store, which runs until the test process exits.
pub(crate) fn start(fault: Fault) -> SocketAddr {
    start_all([fault])[0]
}

/// Starts one server for each fault. All of them share the same data.
pub(crate) fn start_all<const COUNT: usize>(faults: [Fault; COUNT]) -> [SocketAddr; COUNT] {
    let state = State {
        requests: 0,
        generation: 1,
        values: HashMap::new(),
        patched: PatchedKeys::default(),
    };
    let state = Arc::new(Mutex::new(state));
    faults.map(|fault| listen(fault, Arc::clone(&state)))
}

fn listen(fault: Fault, state: Arc<Mutex<State>>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let state = Arc::clone(&state);
            std::thread::spawn(move || serve(stream, fault, &state));
        }
    });
    address
}

/// Serves one connection until the client closes it.
fn serve(stream: TcpStream, fault: Fault, state: &Mutex<State>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut line = String::new();
        if stream.read_line(&mut line)? == 0 {
            return Ok(());
        }
        let (mut length, mut header) = (0, Value::Null);
        loop {
            let mut field = String::new();
            stream.read_line(&mut field)?;
            let Some((name, value)) = field.trim_end().split_once(": ") else {
                break;
            };
            match name.to_ascii_lowercase().as_str() {
                "content-length" => length = value.parse().map_err(io::Error::other)?,
                "causal-metadata" => header = serde_json::from_str(value)?,
                _ => {}
            }
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body)?;
        let body = serde_json::from_slice(&body).unwrap_or_default();
        let (status, response) = state.lock().unwrap().route(fault, &line, &body, &header);
        let response = response.to_string();
        write!(
            stream.get_mut(),
            "HTTP/1.1 {status} Mock\r\nContent-Length: {}\r\n\r\n{response}",
            response.len()
        )?;
    }
}

impl State {
    fn route(&mut self, fault: Fault, line: &str, body: &Value, header: &Value) -> (u16, Value) {
        let mut words = line.split(' ');
        let (method, path) = (words.next().unwrap(), words.next().unwrap());
        let is_patched = path.contains("-counter") || path.contains("-set");
        match fault {
            Fault::Patches(_) if path == "/level" => (200, json!({"level": 2})),
            Fault::Patches(fault) if is_patched => self.patched.respond(fault, method, path, body),
            _ if path == "/level" => (404, json!({"error": "No such route"})),
            _ if method == "PATCH" => (405, json!({"error": "Method not allowed"})),
            _ => self.respond(fault, line, body, header),
        }
    }

    fn respond(&mut self, fault: Fault, line: &str, body: &Value, header: &Value) -> (u16, Value) {
        self.requests += 1;
        if fault == Fault::LosesDataAt(self.requests) {
            self.values.clear();
            self.generation += 1;
        }
        let metadata = [&body["causal-metadata"], header];
        let is_refused = |generation: &&Value| {
            fault == Fault::RefusesMetadata
                || fault == Fault::RefusesAtTimes && self.requests.is_multiple_of(2)
                || **generation != self.generation
        };
        if metadata
            .iter()
            .any(|generation| !generation.is_null() && is_refused(generation))
        {
            return (
                503,
                json!({"error": "Causal dependencies not satisfied; try again later"}),
            );
        }
        let (method, key) = line.split_once(' ').unwrap();
        let versions = self.values.entry(key.to_owned()).or_default();
        let current = match fault {
            Fault::StaleReads => versions.first(),
            Fault::AlwaysFails => return (500, json!({})),
            _ => versions.last(),
        };
        let current = current.filter(|value| !value.is_null()).cloned();
        match (method, current) {
            ("PUT", _) => versions.push(body["value"].clone()),
            ("DELETE", Some(_)) => versions.push(Value::Null),
            (_, Some(value)) => {
                return (
                    200,
                    json!({"value": value, "causal-metadata": self.generation}),
                );
            }
            (_, None) => return (404, json!({"causal-metadata": self.generation})),
        }
        (200, json!({"causal-metadata": self.generation}))
    }
}
