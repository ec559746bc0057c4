//! Binds a TCP port on which a node serves clients or peers.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::time::Duration;

use socket2::{Domain, Socket, Type};

/// The number of connections that may wait to be accepted.
const ACCEPT_BACKLOG: i32 = 2_048;

/// The most unsent bytes that the kernel buffers for one connection (`TCP_NOTSENT_LOWAT`). Without
/// this limit, the kernel would buffer megabytes for each client that does not read, and those
/// buffers count against a container's memory.
#[cfg(target_os = "linux")]
const UNSENT_MAX_BYTES: u32 = 128 << 10;

/// Listens on `port` of the interface `ip`. If `ip` is `None`, listens on all interfaces, with
/// IPv4 and, if this machine has it, IPv6.
///
/// On Linux, the kernel closes an accepted connection whose sent data makes no progress for
/// `stall_timeout` (the TCP user timeout). Otherwise a client that never reads could keep its
/// response in memory forever. The HTTP server's own timeouts apply only to requests.
///
/// # Errors
/// The address that could not be bound, and the reason. A port that is in use with either IP
/// version is an error.
pub(super) fn bind(
    ip: Option<IpAddr>,
    port: u16,
    stall_timeout: Duration,
) -> Result<TcpListener, (SocketAddr, io::Error)> {
    let listen_at = |ip: IpAddr, is_dual_stack| {
        let address = SocketAddr::new(ip, port);
        let socket = bound_socket(address, is_dual_stack);
        let listener = socket.and_then(|socket| listen(socket, stall_timeout));
        listener.map_err(|error| (address, error))
    };
    if let Some(ip) = ip {
        return listen_at(ip, false);
    }
    // This trial bind detects a port that is in use with IPv4. Some systems would let the
    // dual-stack socket bind such a port without an error.
    let ipv4 = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port);
    drop(bound_socket(ipv4, false).map_err(|error| (ipv4, error))?);
    match listen_at(Ipv6Addr::UNSPECIFIED.into(), true) {
        Err((_, error)) if error.kind() != io::ErrorKind::AddrInUse => {
            log::debug!("IPv6 is not available: {error}");
            listen_at(ipv4.ip(), false)
        }
        result => result,
    }
}

fn bound_socket(address: SocketAddr, is_dual_stack: bool) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if is_dual_stack {
        socket.set_only_v6(false)?;
    }
    // A restarted node must not have to wait until the connections of its last run have expired.
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

fn listen(socket: Socket, stall_timeout: Duration) -> io::Result<TcpListener> {
    #[cfg(target_os = "linux")]
    {
        socket.set_tcp_user_timeout(Some(stall_timeout))?;
        socket.set_tcp_notsent_lowat(UNSENT_MAX_BYTES)?;
    }
    #[cfg(not(target_os = "linux"))]
    let _ = stall_timeout;
    socket.listen(ACCEPT_BACKLOG)?;
    Ok(socket.into())
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    const STALL_TIMEOUT: Duration = Duration::from_secs(10);

    /// Returns the loopback address of each IP version that this machine has.
    fn loopbacks() -> Vec<IpAddr> {
        let mut ips = vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        ips.retain(|ip| TcpListener::bind((*ip, 0)).is_ok());
        ips
    }

    #[test]
    fn the_default_listener_accepts_both_ip_versions() {
        let listener = bind(None, 0, STALL_TIMEOUT).unwrap();
        for ip in loopbacks() {
            TcpStream::connect((ip, listener.local_addr().unwrap().port())).unwrap();
        }
    }

    #[test]
    fn an_explicit_interface_is_bound_exactly() {
        for ip in loopbacks() {
            let listener = bind(Some(ip), 0, STALL_TIMEOUT).unwrap();
            assert_eq!(listener.local_addr().unwrap().ip(), ip);
        }
    }

    #[test]
    fn a_port_that_is_in_use_with_either_ip_version_is_an_error() {
        for ip in loopbacks() {
            let other = TcpListener::bind((ip, 0)).unwrap();
            let port = other.local_addr().unwrap().port();
            let (_, error) = bind(None, port, STALL_TIMEOUT).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        }
    }
}
