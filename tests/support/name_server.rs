//! A mock name server that a test can change while processes use it.
//!
//! `name_server.c` replaces `getaddrinfo` in a child process through `LD_PRELOAD`, and answers from
//! files that this module writes. The child knows only the names that the test has set, even for
//! `localhost`, and sends no query to a real name server.

use std::fs;
use std::net::{Ipv6Addr, SocketAddr, TcpStream};
use std::process::Command;

use socket2::{Domain, Socket, Type};

use super::files::{TempDir, path_in, temp_dir};
use super::listener::Listener;
use super::process::run;
use super::replica::ReplicaBuilder;
use super::tools;

const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/name_server.c");

/// How the name server treats every lookup. `name_server.c` matches the names of the variants.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Mode {
    Healthy,
    /// A lookup takes 600 ms.
    Slow,
    /// A lookup fails at once with a temporary error.
    Failing,
    /// A lookup blocks until the mode changes.
    Silent,
}

/// Declare its variable before the processes that use it, so that Rust drops them first.
#[derive(Debug)]
pub(crate) struct NameServer {
    dir: TempDir,
}

impl NameServer {
    /// Returns a name server that knows no names. Returns `None` if this machine cannot run it, and
    /// the test must then be skipped.
    #[track_caller]
    pub(crate) fn new(mode: Mode) -> Option<Self> {
        let has_glibc = cfg!(all(target_os = "linux", target_env = "gnu"));
        tools::require("Linux with glibc", has_glibc.then_some(()))?;
        let mut compiler = tools::require_program("cc", &["--version"])?;
        let server = Self { dir: temp_dir() };
        compiler.args(["-shared", "-fPIC", "-o", &server.library(), SOURCE, "-ldl"]);
        run(compiler).expect_code(0);
        server.set_mode(mode);
        Some(server)
    }

    /// Like [`NameServer::new`], for a test that also needs the IPv6 loopback address.
    #[track_caller]
    pub(crate) fn with_ipv6(mode: Mode) -> Option<Self> {
        let probe = Listener::try_at((Ipv6Addr::LOCALHOST, 0));
        tools::require("IPv6 on the loopback interface", probe.ok())?;
        Self::new(mode)
    }

    pub(crate) fn set_mode(&self, mode: Mode) {
        self.write("mode", &format!("{mode:?}"));
    }

    /// Makes `name` resolve to these IP addresses, in this order.
    pub(crate) fn set_addresses(&self, name: &str, addresses: &[&str]) {
        self.write(&format!("{name}.host"), &addresses.join("\n"));
    }

    /// Returns the number of lookups of `name` that have started.
    pub(crate) fn lookups(&self, name: &str) -> usize {
        let log = fs::read_to_string(self.dir.path().join("lookups")).unwrap_or_default();
        log.lines().filter(|line| *line == name).count()
    }

    /// Makes the replica use this name server.
    pub(crate) fn attach(&self, builder: ReplicaBuilder) -> ReplicaBuilder {
        let variables = self.variables();
        builder.variables(&variables.each_ref().map(|(name, value)| (*name, &**value)))
    }

    /// Makes the command use this name server.
    pub(crate) fn attach_command(&self, mut command: Command) -> Command {
        command.envs(self.variables());
        command
    }

    fn variables(&self) -> [(&'static str, String); 2] {
        [
            ("LD_PRELOAD", self.library()),
            ("TEST_NAME_SERVER", path_in(&self.dir, ".")),
        ]
    }

    fn library(&self) -> String {
        path_in(&self.dir, "name_server.so")
    }

    fn write(&self, file: &str, text: &str) {
        // The rename keeps a lookup from reading a partly written file.
        let draft = self.dir.path().join("draft");
        fs::write(&draft, text).expect("a file of the name server");
        fs::rename(draft, self.dir.path().join(file)).expect("a file of the name server");
    }
}

/// A loopback address that neither accepts nor refuses connections, like a host that is switched
/// off. It is a listener with a full accept queue, for which Linux drops connection requests.
#[derive(Debug)]
pub(crate) struct BlackHole {
    _listener: Socket,
    _queued: TcpStream,
}

impl BlackHole {
    pub(crate) fn at(ip: &str, port: u16) -> Self {
        let address = SocketAddr::new(ip.parse().expect("an IP address"), port);
        let listener = Socket::new(Domain::for_address(address), Type::STREAM, None).unwrap();
        listener.set_reuse_address(true).expect("SO_REUSEADDR");
        listener.bind(&address.into()).expect("a free address");
        listener.listen(0).expect("a listener");
        Self {
            _queued: TcpStream::connect(address).expect("the queue holds one connection"),
            _listener: listener,
        }
    }
}
