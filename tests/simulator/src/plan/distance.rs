//! Spreads the nodes of a plan over distant regions, and makes some of its values large.

use std::time::Duration;

use causet::core::id::Zone;
use rand::rngs::ChaCha8Rng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use serde::Serialize;

use super::{Action, FaultKind, Plan};
use crate::network::Route;

/// The sizes of large values, in bytes. A link announces these writes instead of carrying them.
const LARGE_VALUE_BYTES: std::ops::Range<usize> = 270_000..600_000;

/// The regions of a cluster. Each region is a zone, and has a fast network within it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Regions {
    /// The region of each node.
    pub region_of: Vec<u8>,
    /// The route for each pair of regions, with the lower region first.
    pub routes: Vec<((u8, u8), Route)>,
}

impl Regions {
    /// Returns the route between two nodes, or `None` if they are in the same region.
    pub fn route(&self, one: usize, other: usize) -> Option<Route> {
        let one = self.region_of[one];
        let other = self.region_of[other];
        let mut routes = self.routes.iter();
        let found = routes.find(|(pair, _)| *pair == (one.min(other), one.max(other)));
        found.map(|(_, route)| *route)
    }

    /// Returns the longest round trip between two regions, including jitter.
    pub fn round_trip_max(&self) -> Duration {
        let routes = self.routes.iter();
        let one_way_us = routes.map(|(_, route)| route.delay_us + route.jitter_us);
        Duration::from_micros(2 * one_way_us.max().unwrap_or(0))
    }

    pub(super) fn zone(&self, node: usize) -> Option<Zone> {
        format!("region-{}", self.region_of[node]).parse().ok()
    }
}

/// Uses a separate random generator, so the rest of the plan stays the same.
pub(super) fn at_distance(mut plan: Plan) -> Plan {
    let mut rng = ChaCha8Rng::seed_from_u64(plan.seed ^ 0xFA2);
    let count = rng.random_range(2..=3);
    let mut region_of: Vec<u8> = (0..plan.cluster.nodes).map(|node| node % count).collect();
    region_of.shuffle(&mut rng);
    let pairs = (0..count).flat_map(|high| (0..high).map(move |low| (low, high)));
    let routes = pairs.map(|pair| (pair, random_route(&mut rng))).collect();
    plan.cluster.regions = Some(Regions { region_of, routes });
    plan.kinds.insert(FaultKind::Distance);
    if rng.random_bool(0.5) {
        plan.kinds.insert(FaultKind::LargeValues);
        for request in &mut plan.operations {
            if request.event.action == Action::Put && rng.random_bool(0.015) {
                request.event.padding_bytes = rng.random_range(LARGE_VALUE_BYTES);
            }
        }
    }
    plan
}

fn random_route(rng: &mut ChaCha8Rng) -> Route {
    let round_trip_ms = *[20, 50, 80, 150, 250, 340, 600].choose(rng).unwrap_or(&600);
    let kbit_per_s = [None, Some(100_000), Some(16_000), Some(2_000)];
    let route = Route::with_round_trip_ms(round_trip_ms);
    Route {
        jitter_us: rng.random_range(0..=route.delay_us / 10),
        loss_permille: *[0, 1, 10].choose(rng).unwrap_or(&0),
        kbit_per_s: kbit_per_s.choose(rng).copied().flatten(),
        ..route
    }
}
