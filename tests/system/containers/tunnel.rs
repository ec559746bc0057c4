//! Sends requests from inside a replica's container, which works even while it is partitioned.
//!
//! Starting a process in a container takes most of a second on a busy machine, which would distort
//! the measured times. One long-lived shell in each container therefore relays all requests.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use super::docker;
use crate::support::{Request, Response};

/// The shell script that runs in the container. It reads requests, sends each to the replica on a
/// new connection, and prints the responses. A NUL byte ends each request and each response. The
/// response is empty if the replica refuses the connection. A first NUL byte says that the script
/// is ready.
///
/// It begins by reading the program into the page cache. If Docker stores images with FUSE, a
/// replica that runs code for the first time would otherwise wait for a busy file system daemon.
const RELAY_SCRIPT: &str = r#"
cat /usr/local/bin/causet >/dev/null
printf '\0'
while IFS= read -r -d '' request; do
  { printf %s "$request" >&3 && timeout 5 cat <&3; } 3<>/dev/tcp/127.0.0.1/8090
  printf '\0'
done"#;

/// The deadline for the relay script's response. It is longer than the script's own timeout, so it
/// expires only if the whole container hangs.
const RELAY_TIMEOUT: Duration = Duration::from_secs(10);

/// The deadline for Docker to start the relay script.
const OPEN_TIMEOUT: Duration = Duration::from_secs(60);

/// A shell inside a container that relays requests to the replica. The shell exits when this value
/// is dropped or the container stops.
#[derive(Debug)]
pub(super) struct Tunnel {
    process: Child,
    requests: ChildStdin,
    responses: Receiver<Vec<u8>>,
}

/// The error of a tunnel whose container has stopped or hangs. The tunnel cannot be used again.
#[derive(Debug)]
pub(super) struct Broken;

impl Tunnel {
    /// Opens a tunnel, and waits until it is ready. If the container is not running, the first
    /// request fails.
    pub(super) fn open(container: &str) -> Self {
        let command = ["exec", "-i", container, "bash", "-c", RELAY_SCRIPT];
        let mut process = docker::command(&command)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("docker starts");
        let requests = process.stdin.take().expect("a pipe");
        let mut output = BufReader::new(process.stdout.take().expect("a pipe"));
        let (sender, responses) = channel();
        thread::spawn(move || {
            while let Some(response) = read_message(&mut output) {
                if sender.send(response).is_err() {
                    return;
                }
            }
        });
        let ready = responses.recv_timeout(OPEN_TIMEOUT);
        assert_ne!(ready, Err(RecvTimeoutError::Timeout), "{container} hangs");
        Self {
            process,
            requests,
            responses,
        }
    }

    /// Sends a request, which must not contain a NUL byte. Returns `None` if the replica does not
    /// respond.
    pub(super) fn request(&mut self, request: &Request) -> Result<Option<Response>, Broken> {
        // The script reads until the replica closes the connection.
        let request = request.clone().header("Connection", "close");
        let mut bytes = request.header("Content-Type", "application/json").bytes();
        bytes.push(0);
        self.requests.write_all(&bytes).map_err(|_| Broken)?;
        let response = self.responses.recv_timeout(RELAY_TIMEOUT);
        let response = response.map_err(|_| Broken)?;
        Ok(Response::read(&mut response.as_slice()).ok())
    }
}

/// Reads up to the next NUL byte. Returns `None` if the output ends first.
fn read_message(output: &mut impl BufRead) -> Option<Vec<u8>> {
    let mut message = Vec::new();
    output.read_until(0, &mut message).ok()?;
    (message.pop() == Some(0)).then_some(message)
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        // The process has already exited if the container has stopped.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
