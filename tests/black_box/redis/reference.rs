//! A real `redis-server` on loopback.

use crate::support::files::{TempDir, temp_dir};
use crate::support::redis::Client;
use crate::support::{Process, TIMEOUT, eventually, ports, tools};

pub(crate) struct RedisServer {
    pub(crate) process: Process,
    pub(crate) port: u16,
    pub(crate) dir: TempDir,
}

impl RedisServer {
    pub(crate) fn start(flags: &[&str]) -> Option<Self> {
        Self::start_program("redis-server", flags)
    }

    pub(crate) fn start_program(program: &str, flags: &[&str]) -> Option<Self> {
        let mut command = tools::require_program(program, &["--version"])?;
        let port = ports::take();
        let dir = temp_dir();
        command.args([
            "--bind",
            "127.0.0.1",
            "--save",
            "",
            "--port",
            &port.to_string(),
        ]);
        command.args(flags).current_dir(dir.path());
        let server = Self {
            process: Process::spawn(command),
            port,
            dir,
        };
        server.client();
        Some(server)
    }

    pub(crate) fn client(&self) -> Client {
        eventually(TIMEOUT, "Redis listens", || {
            Client::open(&ports::loopback(self.port).into(), TIMEOUT)
        })
    }

    pub(crate) fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }
}
