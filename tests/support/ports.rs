//! Hands out ports that no other test uses, in this or any other test process.
//!
//! Each port has a lock file, and a test holds the lock until its thread ends. A port therefore
//! stays reserved while its replica is down. The ports are lower than those that `scripts/` uses.
//! They are also below the system's ephemeral range, so an outgoing connection cannot take the port
//! of a replica that is restarting.
//!
//! Each test gets its ports in ascending order, so the order in which it starts its replicas is
//! also the order of their addresses.

use std::cell::{Cell, RefCell};
use std::fs::{File, TryLockError};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

use socket2::{Domain, Socket, Type};

use super::slots;
use super::waiting::{TIMEOUT, until};

const FIRST: u16 = 12_000;
const COUNT: u16 = 8_000;
/// The search returns to the first port after this many. A test that is running at that moment
/// continues in the remaining ports.
const CYCLE: u16 = 6_000;

/// The number of ports that this process has tried to reserve. The count only grows, so each test
/// gets new ports. The processes of an earlier test may still be using the old ones.
static TRIED: AtomicU32 = AtomicU32::new(0);

thread_local! {
    static LOCKS: RefCell<Vec<File>> = const { RefCell::new(Vec::new()) };
    static LATEST_OFFSET: Cell<u16> = const { Cell::new(0) };
}

/// Reserves one port for the calling test.
pub(crate) fn take() -> u16 {
    take_range(1).start
}

/// Reserves `count` consecutive ports for the calling test.
pub(crate) fn take_range(count: u16) -> Range<u16> {
    slots::LIGHT.take_slot();
    // Different test processes start far apart, so they rarely compete for a port.
    let origin = std::process::id().wrapping_mul(997) % u32::from(CYCLE);
    for _ in 0..COUNT {
        let tried = TRIED.fetch_add(count.into(), Ordering::Relaxed);
        let mut offset = u16::try_from((origin + tried) % u32::from(CYCLE)).unwrap();
        if offset < LATEST_OFFSET.get() && offset + CYCLE + count <= COUNT {
            offset += CYCLE;
        }
        let start = FIRST + offset;
        let ports = start..start + count;
        if let Some(locks) = ports.clone().map(try_lock).collect::<Option<Vec<_>>>() {
            LOCKS.with_borrow_mut(|held| held.extend(locks));
            LATEST_OFFSET.set(offset);
            return ports;
        }
    }
    panic!("no {count} consecutive ports are free from {FIRST} up");
}

/// Waits until no other test uses this fixed port, and reserves it until the result is dropped.
pub(crate) fn reserve(port: u16) -> File {
    assert!(port < FIRST, "`take` hands out the ports from {FIRST} up");
    slots::LIGHT.take_slot();
    let file = lock_file(port);
    file.lock().expect("the lock of a fixed port");
    file
}

/// Reserves a port and returns its loopback address, at which nothing listens.
pub(crate) fn unused_address() -> String {
    loopback(take()).to_string()
}

/// Returns `127.0.0.1:port`.
pub(crate) fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// True if no process listens on any of the ports.
pub(crate) fn are_free(mut ports: Range<u16>) -> bool {
    ports.all(|port| !has_listener(port))
}

/// Waits until [`are_free`] holds.
#[track_caller]
pub(crate) fn await_free(ports: &Range<u16>) {
    until(TIMEOUT, "the ports are free", || are_free(ports.clone()));
}

fn lock_file(port: u16) -> File {
    let directory = std::env::temp_dir().join("causet-test-ports");
    std::fs::create_dir_all(&directory).expect("the directory of port locks");
    File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(directory.join(port.to_string()))
        .expect("a port's lock file")
}

fn try_lock(port: u16) -> Option<File> {
    let file = lock_file(port);
    match file.try_lock() {
        Ok(()) if !has_listener(port) => Some(file),
        Ok(()) | Err(TryLockError::WouldBlock) => None,
        Err(TryLockError::Error(error)) => panic!("cannot lock port {port}: {error}"),
    }
}

/// True if a TCP listener has the port, on any interface.
///
/// This function binds a TCP socket but never listens on it. Another test may be spawning a child
/// process, which holds a copy of that socket until it calls `exec`. A copy that does not listen
/// cannot stop a replica from binding the port.
fn has_listener(port: u16) -> bool {
    let probe = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a TCP socket");
    probe.set_reuse_address(true).expect("SO_REUSEADDR");
    let address = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
    probe.bind(&address.into()).is_err()
}
