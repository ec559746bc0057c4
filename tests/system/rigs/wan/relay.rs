//! The thread that carries IPv4 packets between the tun devices.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tappers::Tun;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{LocalSet, spawn_local};

use super::path::{Direction, Path};
use crate::support::waiting::now;

/// The default MTU of a tun device, which is that of Ethernet.
const PACKET_MAX_BYTES: usize = 1500;

type Device = Rc<AsyncFd<Tun>>;
/// A packet with its arrival time.
type InFlight = (Instant, Vec<u8>);
/// The state and the packets in flight of each path that leaves a device, by destination.
type Routes = BTreeMap<Ipv4Addr, (Direction, mpsc::UnboundedSender<InFlight>)>;

/// The present faults. Each names its direction by the source and the destination.
#[derive(Debug, Default)]
struct Faults {
    cuts: Vec<[Ipv4Addr; 2]>,
    /// The delays beyond those of the paths.
    delays: BTreeMap<[Ipv4Addr; 2], Duration>,
}

/// A running relay. Dropping it ends the thread and removes the devices.
#[derive(Debug)]
pub(super) struct Relay {
    faults: watch::Sender<Faults>,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Relay {
    /// Starts to relay along `paths`, which are keyed by source and destination.
    pub(super) fn start(
        devices: BTreeMap<Ipv4Addr, Tun>,
        paths: BTreeMap<(Ipv4Addr, Ipv4Addr), Path>,
    ) -> Self {
        let (faults, current_faults) = watch::channel(Faults::default());
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            // A relay that waits for a core would add delay. On Linux this affects only the thread.
            let _ = rustix::process::setpriority_process(None, -15);
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_all().build().expect("a runtime");
            LocalSet::new().block_on(&runtime, async {
                spawn_tasks(devices, &paths, &current_faults);
                let _ = stopped.await;
            });
        });
        Self {
            faults,
            running: Some((stop, thread)),
        }
    }

    /// Cuts the paths between these pairs of addresses in both directions, and restores all others.
    pub(super) fn cut(&self, pairs: Vec<[Ipv4Addr; 2]>) {
        let directions = pairs.into_iter().flat_map(|[a, b]| [[a, b], [b, a]]);
        self.cut_directions(directions.collect());
    }

    /// Like [`Relay::cut`], only from the first address of each pair to the second.
    pub(super) fn cut_directions(&self, directions: Vec<[Ipv4Addr; 2]>) {
        self.faults.send_replace(Faults {
            cuts: directions,
            ..Faults::default()
        });
    }

    /// Adds `delay` to each direction between two addresses, and restores all other paths.
    pub(super) fn delay(&self, [a, b]: [Ipv4Addr; 2], delay: Duration) {
        self.faults.send_replace(Faults {
            delays: [([a, b], delay), ([b, a], delay)].into(),
            ..Faults::default()
        });
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

/// Spawns a task for each device and for each direction of a path.
fn spawn_tasks(
    devices: BTreeMap<Ipv4Addr, Tun>,
    paths: &BTreeMap<(Ipv4Addr, Ipv4Addr), Path>,
    faults: &watch::Receiver<Faults>,
) {
    #[expect(
        deprecated,
        reason = "this is sound, because a `Tun` owns its descriptor"
    )]
    let register = |(address, tun)| (address, Rc::new(AsyncFd::new(tun).expect("a device")));
    let devices: BTreeMap<Ipv4Addr, Device> = devices.into_iter().map(register).collect();
    for (&source, device) in &devices {
        let mut routes = Routes::new();
        for (&(_, destination), &path) in paths.iter().filter(|(ends, _)| ends.0 == source) {
            // The senders' TCP windows bound this channel.
            let (sender, packets) = mpsc::unbounded_channel();
            let direction = Direction::new(path, rand::random(), now());
            routes.insert(destination, (direction, sender));
            let target = Rc::clone(&devices[&destination]);
            let ends = [source, destination];
            spawn_local(deliver(packets, target, ends, faults.clone()));
        }
        spawn_local(collect(Rc::clone(device), routes));
    }
}

/// Puts each packet that leaves `device` on its path. Packets for other addresses are dropped.
async fn collect(device: Device, mut routes: Routes) {
    let mut buffer = [0; PACKET_MAX_BYTES];
    loop {
        let read = device.async_io(Interest::READABLE, |tun| tun.recv(&mut buffer));
        let length = read.await.expect("a readable device");
        let packet = &buffer[..length];
        if let Some((direction, in_flight)) = destination(packet).and_then(|it| routes.get_mut(&it))
            && let Some(arrival) = direction.send(length, now())
        {
            let _ = in_flight.send((arrival, packet.to_vec()));
        }
    }
}

/// Writes each packet to `device` at its arrival time, unless the path is cut at that time.
async fn deliver(
    mut packets: mpsc::UnboundedReceiver<InFlight>,
    device: Device,
    ends: [Ipv4Addr; 2],
    faults: watch::Receiver<Faults>,
) {
    while let Some((arrival, packet)) = packets.recv().await {
        let delay = faults.borrow().delays.get(&ends).copied();
        let arrival = arrival + delay.unwrap_or_default();
        // The timer rounds up to a millisecond, which would delay the packets that are due.
        if arrival > now() {
            tokio::time::sleep_until(arrival.into()).await;
        }
        if !faults.borrow().cuts.contains(&ends) {
            device.get_ref().send(&packet).expect("a writable device");
        }
    }
}

/// Returns the destination of an IPv4 packet, or `None` for another protocol.
fn destination(packet: &[u8]) -> Option<Ipv4Addr> {
    let octets: [u8; 4] = packet.get(16..20)?.try_into().ok()?;
    (packet[0] >> 4 == 4).then(|| octets.into())
}
