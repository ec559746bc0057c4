//! A fixed address for clients, which leads to the server that the test chooses.

use std::convert::identity;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};

use crate::rigs::haproxy::Haproxy;
use crate::support::{TIMEOUT, eventually, ports};

/// A proxy without health checks, which closes no connection by itself. While the server is down,
/// new connections wait.
pub(super) struct Forwarder {
    pub(super) address: SocketAddr,
    admin_address: SocketAddr,
    _proxy: Haproxy,
}

impl Forwarder {
    pub(super) fn start(server: SocketAddr) -> Self {
        let [address, admin_address] = [(); 2].map(|()| ports::loopback(ports::take()));
        let configuration = format!(
            "global
                stats socket {admin_address} level admin
            listen clients
                bind {address}
                timeout connect 2s
                timeout client 1h
                timeout server 1h
                retries 60
                option redispatch 1
                server chosen {server}\n"
        );
        let proxy = Haproxy::spawn(&configuration, identity);
        eventually(TIMEOUT, "the proxy listens", || {
            TcpStream::connect(admin_address)
        });
        Self {
            address,
            admin_address,
            _proxy: proxy,
        }
    }

    /// Sends new and waiting connections to `server`.
    pub(super) fn point_at(&self, server: SocketAddr) {
        let (ip, port) = (server.ip(), server.port());
        let reply = self.call(&format!("set server clients/chosen addr {ip} port {port}"));
        assert!(reply.contains("change the addr"), "{reply}");
    }

    pub(super) fn close_connections(&self) {
        assert_eq!(self.call("shutdown sessions server clients/chosen"), "\n");
    }

    fn call(&self, command: &str) -> String {
        let mut admin = TcpStream::connect(self.admin_address).unwrap();
        admin.write_all(format!("{command}\n").as_bytes()).unwrap();
        io::read_to_string(admin).unwrap()
    }
}
