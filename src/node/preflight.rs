//! Finds what on this machine would stop the start of a node, and changes nothing.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Socket, Type};

use super::open_files::FileBudget;
use crate::config::Settings;
use crate::disk;

/// The state of the ports, the limit on open files and the data directory that a node would use.
#[derive(Debug, Default)]
pub struct Preflight {
    /// The errors with which a start would end.
    pub obstacles: Vec<String>,
    /// The ports at which a process listens, which may be the node itself.
    pub busy_ports: Vec<u16>,
}

impl Preflight {
    /// Examines this machine for a node with `settings`.
    pub fn of(settings: &Settings) -> Self {
        let mut found = Self::default();
        let ip = settings.listen.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let ports = [
            Some(settings.address.port()),
            settings.redis_port,
            settings.redis_sentinel_port,
        ];
        for port in ports.into_iter().flatten() {
            let address = SocketAddr::new(ip, port);
            match try_bind(address) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::AddrInUse => found.busy_ports.push(port),
                Err(error) => {
                    (found.obstacles).push(format!("cannot listen on {address}: {error}"));
                }
            }
        }
        let files = FileBudget::of_process(settings).err();
        found.obstacles.extend(files.map(|it| it.to_string()));
        if let Some(path) = &settings.storage.data_dir {
            let checked = disk::check(path, settings.storage.cluster_name.as_deref());
            found
                .obstacles
                .extend(checked.err().map(|it| it.to_string()));
        }
        found
    }
}

/// Binds a socket that never listens, and so cannot hinder a node that starts meanwhile.
fn try_bind(address: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())
}
