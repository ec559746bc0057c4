//! Finds this machine among the nodes of `[regions]`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::thread;

use dns_lookup::{LookupError, LookupErrorKind};

use super::error::GatherError;
use crate::config::Regions;
use crate::core::id::Address;
use crate::prose::short_list;

type Lookup = Result<Vec<IpAddr>, LookupError>;

/// Returns the node that has this machine's host name, or else one of this machine's IP addresses.
/// Fails unless exactly one node matches.
pub(super) fn find(regions: &Regions) -> Result<Address, GatherError> {
    let system = rustix::system::uname();
    let host_name = system.nodename().to_string_lossy();
    let named = regions.nodes_named(&host_name);
    if let [own] = named[..] {
        return await_clone_check(regions, own).map(|()| own);
    }
    let mut local = Vec::new();
    let mut unanswered = Vec::new();
    for (node, lookup) in look_up_all(regions.nodes()) {
        match &lookup {
            Ok(ips) if ips.iter().any(|it| it.is_loopback() || is_local(*it)) => local.push(node),
            _ if is_unanswered(&lookup) => unanswered.push(node),
            Ok(_) | Err(_) => {}
        }
    }
    if local.is_empty() && !unanswered.is_empty() {
        return Err(GatherError::NameServer(format!(
            "no name server answers for {}, one of which may be this machine; if none is, set \
             SOCKET_ADDRESS",
            short_list(unanswered.into_iter().map(Address::host))
        )));
    }
    let found = if local.is_empty() { named } else { local };
    match found[..] {
        [own] => Ok(own),
        [] => Err(GatherError::Mistake(format!(
            "no node of [regions] has this machine's host name, {host_name:?}, or one of its \
             addresses; set SOCKET_ADDRESS to one of {}",
            short_list(regions.nodes())
        ))),
        _ => Err(GatherError::Mistake(format!(
            "several nodes of [regions] are on this machine; set SOCKET_ADDRESS to one of {}",
            short_list(found)
        ))),
    }
}

/// Fails while [`clone_error`] cannot tell this machine from the other nodes of its region. Those
/// of other regions do not count, because their names may be lost with them.
fn await_clone_check(regions: &Regions, own: Address) -> Result<(), GatherError> {
    let region = regions.region_of(own).and_then(|it| regions.nodes_of(it));
    let peers = region.unwrap_or_default().iter().filter(|it| **it != own);
    let lookups = look_up_all(peers.copied());
    if lookups.is_empty() || !lookups.iter().all(|it| is_unanswered(&it.1)) {
        return Ok(());
    }
    Err(GatherError::NameServer(format!(
        "no name server answers for {}, so this machine may be a clone of {}; if it is none, set \
         SOCKET_ADDRESS",
        short_list(lookups.iter().map(|it| it.0.host())),
        own.host()
    )))
}

/// Returns an error if this machine is a clone that has kept the name of the node `own`.
///
/// A hosts file often maps a machine's name to a loopback address, or to its own. The check for a
/// running node at `own` would then reach this node itself, and both would run under one name.
pub(super) fn clone_error(regions: &Regions, own: Address) -> Option<String> {
    let own_ips = look_up(own).ok().filter(|_| own.socket().is_none())?;
    let is_here = |ip: IpAddr| {
        !ip.is_loopback() && is_local(ip) && own_ips.iter().all(|it| it.is_loopback() || *it == ip)
    };
    let others = (regions.nodes()).filter(|it| *it != own && it.port() == own.port());
    look_up_all(others).into_iter().find_map(|(node, lookup)| {
        let ip = (lookup.ok()?.into_iter()).find(|it| is_here(*it))?;
        Some(format!(
            "this node would run as {own}, but this machine has {ip}, the address of {node}; \
             correct its host name or SOCKET_ADDRESS, and empty a data directory that was cloned"
        ))
    })
}

/// Looks the nodes up in parallel, because each name in an unreachable region may block until a
/// timeout.
fn look_up_all(nodes: impl Iterator<Item = Address>) -> Vec<(Address, Lookup)> {
    thread::scope(|scope| {
        let spawn = |node| scope.spawn(move || (node, look_up(node)));
        let lookups: Vec<_> = nodes.map(spawn).collect();
        lookups
            .into_iter()
            .filter_map(|it| it.join().ok())
            .collect()
    })
}

fn is_unanswered(lookup: &Lookup) -> bool {
    matches!(lookup, Err(error) if matches!(error.kind(), LookupErrorKind::Again))
}

fn look_up(node: Address) -> Lookup {
    Ok(dns_lookup::lookup_host(&node.host())?.collect())
}

/// True if `ip` belongs to this machine. The test connects a UDP socket, which sends no packet, and
/// compares that socket's source address with the destination. Binding to the address would prove
/// nothing, because `ip_nonlocal_bind` lets a bind succeed for any address.
fn is_local(ip: IpAddr) -> bool {
    let any: SocketAddr = match ip {
        IpAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        IpAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let source = UdpSocket::bind(any).and_then(|it| it.connect((ip, 1)).and(it.local_addr()));
    source.is_ok_and(|it| it.ip() == ip)
}
