//! Finds this machine among the nodes of `[regions]`.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::thread;

use crate::config::Regions;
use crate::core::id::Address;
use crate::prose::short_list;

/// Returns the node that has this machine's host name, or else one of this machine's IP addresses.
/// Fails unless exactly one node matches.
pub(super) fn find(regions: &Regions) -> Result<Address, String> {
    let system = rustix::system::uname();
    let host_name = system.nodename().to_string_lossy();
    let named = regions.nodes_named(&host_name);
    if let [own] = named[..] {
        return Ok(own);
    }
    let local = local_nodes(regions);
    let found = if local.is_empty() { named } else { local };
    match found[..] {
        [own] => Ok(own),
        [] => Err(format!(
            "no node of [regions] has this machine's host name, {host_name:?}, or one of its \
             addresses; set SOCKET_ADDRESS to one of {}",
            short_list(regions.nodes())
        )),
        _ => Err(format!(
            "several nodes of [regions] are on this machine; set SOCKET_ADDRESS to one of {}",
            short_list(found)
        )),
    }
}

/// Returns the nodes whose addresses resolve to this machine. The DNS lookups run in parallel,
/// because each name in an unreachable region may block until a timeout.
fn local_nodes(regions: &Regions) -> Vec<Address> {
    let is_local_node = |node: Address| {
        let sockets = node.to_string().to_socket_addrs();
        sockets.is_ok_and(|mut it| it.any(is_local)).then_some(node)
    };
    thread::scope(|scope| {
        let spawn = |node| scope.spawn(move || is_local_node(node));
        let lookups: Vec<_> = regions.nodes().map(spawn).collect();
        lookups
            .into_iter()
            .filter_map(|it| it.join().ok()?)
            .collect()
    })
}

/// True if the IP address of `socket` belongs to this machine. The test connects a UDP socket,
/// which sends no packet, and compares the UDP socket's source address with the destination.
/// Binding to the address would prove nothing, because `ip_nonlocal_bind` lets a bind succeed for
/// any address.
fn is_local(socket: SocketAddr) -> bool {
    let any: SocketAddr = match socket {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let source = UdpSocket::bind(any).and_then(|it| it.connect(socket).and(it.local_addr()));
    socket.ip().is_loopback() || source.is_ok_and(|it| it.ip() == socket.ip())
}
