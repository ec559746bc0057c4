//! A real nginx in front of replicas, with its default settings or with a test's own.

use std::fs;
use std::process::Command;

use crate::support::endpoint::Endpoint;
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::process::Process;
use crate::support::{Connection, TIMEOUT, eventually, http, ports, tools};

/// A running nginx. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct Nginx {
    /// The address of the proxy, with the token for the replica.
    pub(crate) endpoint: Endpoint,
    _process: Process,
    _prefix: TempDir,
}

impl Nginx {
    /// Starts a proxy for `upstream`, which must serve plain HTTP. Returns `None` if nginx is
    /// missing, and the test must then be skipped.
    pub(crate) fn in_front_of(upstream: &Endpoint) -> Option<Self> {
        let mut endpoint = upstream.clone();
        endpoint.address = ports::loopback(ports::take());
        let listen = endpoint.address;
        let upstream = upstream.url();
        let server =
            format!("server {{ listen {listen}; location / {{ proxy_pass {upstream}; }} }}");
        let nginx = Self::serving(endpoint, &server, temp_dir())?;
        http::await_status(&nginx.endpoint, "/health", 200);
        Some(nginx)
    }

    /// Starts nginx with `directives` in its `http` context, and waits until it listens at
    /// `endpoint`. Relative paths start at `prefix`. Returns `None` if nginx is missing.
    pub(crate) fn serving(endpoint: Endpoint, directives: &str, prefix: TempDir) -> Option<Self> {
        // On Debian, only root has `/usr/sbin` in its `PATH`.
        let mut programs = ["nginx", "/usr/sbin/nginx"].into_iter();
        let program = programs.find(|program| tools::succeeds(program, &["-v"]));
        let mut command = Command::new(tools::require(
            "nginx (Debian package `nginx-light`)",
            program,
        )?);
        let file = path_in(&prefix, "nginx.conf");
        fs::write(&file, configuration(directives)).expect("a writable directory");
        command.args(["-p", &path_in(&prefix, ""), "-c", &file]);
        let process = Process::spawn(command);
        eventually(TIMEOUT, "nginx listens", || Connection::open(&endpoint));
        Some(Self {
            endpoint,
            _process: process,
            _prefix: prefix,
        })
    }
}

/// Surrounds `directives` with settings that only keep nginx in one process and inside its prefix.
fn configuration(directives: &str) -> String {
    format!(
        "daemon off;
        master_process off;
        pid nginx.pid;
        error_log stderr;
        events {{}}
        http {{
            access_log off;
            client_body_temp_path body;
            proxy_temp_path proxy;
            fastcgi_temp_path fastcgi;
            scgi_temp_path scgi;
            uwsgi_temp_path uwsgi;
            {directives}
        }}"
    )
}
