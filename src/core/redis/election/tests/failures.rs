//! Random failures, one at a time. The network checks at each step that at most one node holds a
//! lease.

use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::network::{Network, Process};
use crate::core::Millis;

/// The longest time from any one failure to a lease, and from its end to a whole roster.
const RECOVERY_MS: Millis = 6_000;

#[derive(Debug, Clone, Copy)]
enum Failure {
    Crash,
    Freeze,
    Isolation,
    /// The node sends, but receives nothing.
    Deafness,
    BrokenLink,
    OneWayLink,
    SlowLink(Millis),
}

impl Failure {
    /// Draws a failure. Two voters are not promised to survive the loss of their link.
    fn draw(has_two_voters: bool, random: &mut ChaCha8Rng) -> Self {
        let all = [
            Self::Crash,
            Self::Freeze,
            Self::Isolation,
            Self::Deafness,
            Self::BrokenLink,
            Self::OneWayLink,
            Self::SlowLink(random.random_range(100..3_000)),
        ];
        let count = if has_two_voters { 2 } else { all.len() };
        all[random.random_range(..count)]
    }

    fn begin(self, network: &mut Network, node: u16, peer: u16) {
        match self {
            Self::Crash => network.crash(node),
            Self::Freeze => network.node_mut(node).process = Process::Frozen,
            Self::Isolation => network.isolate(node),
            Self::Deafness => {
                for peer in network.peers_of(node) {
                    network.block(peer, node);
                }
            }
            Self::BrokenLink => network.cut(node, peer),
            Self::OneWayLink => network.block(node, peer),
            Self::SlowLink(ms) => network.delay(node, peer, ms),
        }
    }

    fn end(self, network: &mut Network, node: u16) {
        match self {
            Self::Crash => network.restart(node),
            Self::Freeze => network.node_mut(node).process = Process::Running,
            _ => network.heal(),
        }
    }
}

#[test]
fn no_single_failure_gives_two_nodes_a_lease_or_leaves_the_site_without_one() {
    let shapes = [(2, 0), (2, 1), (3, 0), (3, 1), (4, 0), (4, 1)];
    for (seed, (site_size, outsiders)) in (0..60).zip(shapes.into_iter().cycle()) {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut network = Network::settled(site_size, outsiders);
        for _ in 0..4 {
            let any = *network.numbers().choose(&mut random).unwrap();
            let node = if random.random() { network.home() } else { any };
            let peer = *network.peers_of(node).choose(&mut random).unwrap();
            let failure = Failure::draw(site_size + outsiders == 2, &mut random);
            let longest_ms = *[1_000, 3_000, 14_000].choose(&mut random).unwrap();
            let ms = random.random_range(..longest_ms);
            let shape = format!("seed {seed}, {site_size} + {outsiders} nodes");
            println!("{shape}: {failure:?} at {node} or to {peer} for {ms} ms");
            failure.begin(&mut network, node, peer);
            network.pass(ms);
            assert!(ms < RECOVERY_MS || network.holder().is_some());
            failure.end(&mut network, node);
            // The failure has ended only once its late messages and its timers have had effect.
            network.pass(RECOVERY_MS + random.random_range(0..100));
            assert!(network.is_whole());
        }
    }
}
