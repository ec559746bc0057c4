//! Anonymous network namespaces, each with one tun device.

use std::fs::File;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, AsRawFd};
use std::process::{self, Command};

use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space};
use tappers::Tun;

use crate::support::{run, tools};

/// True if this process may create namespaces and tun devices, and has the programs for it.
pub(super) fn is_supported() -> bool {
    let probe = "--net nsenter --net=/proc/self/ns/net setpriv --pdeathsig=KILL \
                 ip tuntap add mode tun";
    tools::succeeds("unshare", &probe.split(' ').collect::<Vec<_>>())
}

/// A handle that keeps a network namespace alive.
#[derive(Debug)]
pub(super) struct Namespace(File);

impl Namespace {
    /// Moves the calling thread to a new namespace with this address. The returned device carries
    /// the namespace's packets for all other addresses.
    pub(super) fn create_and_enter(address: Ipv4Addr) -> (Self, Tun) {
        #[expect(deprecated, reason = "only unsharing the descriptor table is unsound")]
        rustix::thread::unshare(UnshareFlags::NEWNET).expect("a network namespace");
        let handle = File::open("/proc/thread-self/ns/net").expect("the thread's namespace");
        let mut device = Tun::new().expect("a tun device");
        device.set_nonblocking(true).expect("an open device");
        ip("link set lo up");
        // The long queue holds a burst while the relay waits for a core.
        ip("link set tun0 txqueuelen 10000 up");
        ip(&format!("address add {address}/32 dev tun0"));
        // Linux's default congestion control keeps results independent of the host's setting.
        ip("route add default dev tun0 congctl cubic");
        (Self(handle), device)
    }

    /// Moves the calling thread to this namespace.
    pub(super) fn enter(&self) {
        let kind = Some(LinkNameSpaceType::Network);
        move_into_link_name_space(self.0.as_fd(), kind).expect("an existing namespace");
    }

    /// Returns a launcher that runs a program in this namespace, and has the kernel kill the
    /// program when the thread that started it ends.
    pub(super) fn launcher(&self) -> Vec<String> {
        let namespace = format!("--net=/proc/{}/fd/{}", process::id(), self.0.as_raw_fd());
        let words = ["nsenter", &namespace, "setpriv", "--pdeathsig=KILL"];
        words.map(str::to_owned).into()
    }
}

/// Runs `ip` in the namespace of the calling thread.
#[track_caller]
fn ip(arguments: &str) {
    let mut command = Command::new("ip");
    command.args(arguments.split(' '));
    run(command).expect_code(0);
}
