//! A wide-area network on one machine, simulated packet by packet.
//!
//! Each region is a network namespace with one IP address and one tun device. A [`relay`] thread
//! carries IP packets between the devices, and delays or drops them as their [`Path`] prescribes.
//! The nodes therefore meet the kernel's real TCP, with its slow start and retransmissions. Nodes
//! of one region reach each other over its loopback interface.
//!
//! The test's thread moves to a namespace of its own, which reaches every region without delay or
//! loss, even during a partition. All other helpers therefore work unchanged. The thread never
//! returns to the host's network, so none of its packets can leave the simulation.
//!
//! The namespaces have no names, and the kernel removes them with their last process. It also kills
//! the processes in the regions when the test's thread ends, so even SIGKILL leaves nothing behind.

mod namespace;
mod path;
mod relay;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::process::Command;
use std::time::Duration;
use std::{panic, thread};

use self::namespace::Namespace;
pub(crate) use self::path::Path;
use self::relay::Relay;
use crate::support::process::{causet, launched_by};
use crate::support::{Replica, ReplicaBuilder, redis, slots, timeouts, tools};

/// Regions, numbered from 0, and the paths between them.
#[derive(Debug)]
pub(crate) struct Wan {
    regions: Vec<Namespace>,
    relay: Relay,
}

impl Wan {
    /// Connects regions 0 and 1 by `path`. Returns `None` if the test must be skipped.
    #[track_caller]
    pub(crate) fn two_regions(path: Path) -> Option<Self> {
        Self::new(&[(0, 1, path)])
    }

    /// Connects each of the given pairs of regions by its path. Returns `None` if the test must be
    /// skipped. Call this before the test starts any process.
    ///
    /// The nodes get the default [`timeouts`], because those must suit any distance. A test of
    /// another subject chooses its own afterwards.
    #[track_caller]
    pub(crate) fn new(pairs: &[(usize, usize, Path)]) -> Option<Self> {
        let needs = "root, /dev/net/tun, and the Debian packages `iproute2` and `util-linux`";
        tools::require(needs, namespace::is_supported().then_some(()))?;
        slots::LIGHT.take_slot();
        timeouts::use_defaults();

        let last_region = pairs.iter().map(|&(a, b, _)| a.max(b)).max();
        let observer = last_region.expect("at least one path") + 1;
        let mut paths = BTreeMap::new();
        let direct = (0..observer).map(|region| (region, observer, Path::DIRECT));
        for (a, b, path) in direct.chain(pairs.iter().copied()) {
            paths.extend([((ip(a), ip(b)), path), ((ip(b), ip(a)), path)]);
        }

        // The thread stays in the namespace that it creates last, which is the observer's.
        let mut regions = Vec::new();
        let mut devices = BTreeMap::new();
        for address in (0..=observer).map(ip) {
            let (namespace, device) = Namespace::create_and_enter(address);
            regions.push(namespace);
            devices.insert(address, device);
        }
        regions.truncate(observer);
        let relay = Relay::start(devices, paths);
        Some(Self { regions, relay })
    }

    /// Prepares a replica that runs in `region`.
    pub(crate) fn replica(&self, region: usize) -> ReplicaBuilder {
        let builder = Replica::builder().at(ip(region).octets(), None);
        builder.launcher(self.regions[region].launcher())
    }

    /// Like [`Wan::replica`], with a Redis port.
    pub(crate) fn redis_node(&self, region: usize) -> ReplicaBuilder {
        redis::node_at(ip(region), &[]).launcher(self.regions[region].launcher())
    }

    /// Like [`Wan::redis_node`], with this HTTP port. The Redis port follows it.
    pub(crate) fn redis_node_at(&self, region: usize, port: u16) -> ReplicaBuilder {
        ReplicaBuilder::fixed((ip(region), port).into())
            .settings(&[("redis-port", &(port + 1).to_string())])
            .launcher(self.regions[region].launcher())
    }

    /// Returns a `causet` command that runs in `region`.
    pub(crate) fn causet(&self, region: usize, arguments: &[&str]) -> Command {
        self.launch(region, causet(arguments))
    }

    /// Makes a `causet` command run in `region`.
    pub(crate) fn launch(&self, region: usize, command: Command) -> Command {
        launched_by(&self.regions[region].launcher(), command)
    }

    /// Runs `client` in `region` and returns its result. Sockets that it opens stay in the region.
    pub(crate) fn inside<T: Send>(&self, region: usize, client: impl FnOnce() -> T + Send) -> T {
        let namespace = &self.regions[region];
        let result = thread::scope(|scope| {
            let visitor = scope.spawn(|| {
                namespace.enter();
                client()
            });
            visitor.join()
        });
        result.unwrap_or_else(|payload| panic::resume_unwind(payload))
    }

    /// Silently drops all packets between `region` and the other regions, until [`Wan::heal`].
    pub(crate) fn partition(&self, region: usize) {
        self.partition_group(&[region]);
    }

    /// Like [`Wan::partition`], for several regions that still reach each other.
    pub(crate) fn partition_group(&self, regions: &[usize]) {
        let others = (0..self.regions.len()).filter(|it| !regions.contains(it));
        let pairs = others.flat_map(|other| regions.iter().map(move |&it| [ip(it), ip(other)]));
        self.relay.cut(pairs.collect());
    }

    /// Like [`Wan::partition`], for only the path between two regions.
    pub(crate) fn break_path(&self, one: usize, other: usize) {
        self.relay.cut(vec![[ip(one), ip(other)]]);
    }

    /// Like [`Wan::break_path`], only from the first region of each pair to the second.
    pub(crate) fn break_directions(&self, directions: impl Iterator<Item = [usize; 2]>) {
        let addresses = directions.map(|it| it.map(ip));
        self.relay.cut_directions(addresses.collect());
    }

    /// Adds `delay` to each direction of the path between two regions, until [`Wan::heal`].
    pub(crate) fn delay_path(&self, one: usize, other: usize, delay: Duration) {
        self.relay.delay([ip(one), ip(other)], delay);
    }

    pub(crate) fn heal(&self) {
        self.partition_group(&[]);
    }
}

/// Returns the IP address of a region, from a block that RFC 5737 keeps off real networks.
pub(crate) fn ip(region: usize) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, u8::try_from(region + 1).unwrap())
}
