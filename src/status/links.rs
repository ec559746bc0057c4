//! The state, round trip, replication lag and encryption of a node's links.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::samples::{Samples, Series};
use crate::core::id::Address;

/// How many network round trips are added to a timeout that was chosen for a fast network
/// (contract §3).
const ROUND_TRIPS_ALLOWED: u32 = 10;
/// The cap on the round trip that is used to extend a timeout, so that a congested link cannot
/// stall the status poll.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LinkState {
    Broken,
    Settling,
    Steady,
}

impl LinkState {
    /// Decodes the gauge `causet_link_state`.
    fn from_gauge(value: u64) -> Option<Self> {
        match value {
            0 => Some(Self::Broken),
            1 => Some(Self::Settling),
            2 => Some(Self::Steady),
            _ => None,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Broken => "broken",
            Self::Settling => "settling",
            Self::Steady => "steady",
        }
    }
}

/// One node's link to one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Link {
    pub(crate) peer: Address,
    pub(crate) state: LinkState,
    /// The measured round-trip time, or `None` if the node reports none. A broken link keeps its
    /// last measurement.
    pub(crate) round_trip: Option<Duration>,
    /// The shortest of the latest round trips, which load hardly lengthens. `None` if the node
    /// reports none.
    pub(crate) least_round_trip: Option<Duration>,
    /// How long the peer has lacked a write that the node accepted. `None` if the node reports no
    /// lag, as for a peer in another shard.
    pub(crate) lag: Option<Duration>,
    /// Whether the link is encrypted. `None` if the link is broken, or the node's version does not
    /// report encryption.
    pub(crate) is_encrypted: Option<bool>,
}

/// Returns the links in a node's metrics, sorted by peer.
pub(super) fn links(samples: &Samples<'_>) -> Vec<Link> {
    let by_peer = |name| samples.by_label::<Address>(name, "peer");
    let round_trips = by_peer("causet_link_round_trip_seconds");
    let least_round_trips = by_peer("causet_link_least_round_trip_seconds");
    let lags = by_peer("causet_replication_lag_seconds");
    let encrypted = by_peer("causet_link_encrypted");
    let duration = |it: Option<&&Series<'_>>| Duration::try_from_secs_f64(it?.value()).ok();
    let states = by_peer("causet_link_state").into_iter();
    let links = states.filter_map(|(peer, state)| {
        let state = LinkState::from_gauge(state.integer()?)?;
        let encrypted = encrypted.get(&peer).filter(|_| state != LinkState::Broken);
        Some(Link {
            peer,
            state,
            round_trip: duration(round_trips.get(&peer)),
            least_round_trip: duration(least_round_trips.get(&peer)),
            lag: duration(lags.get(&peer)),
            is_encrypted: encrypted.map(|gauge| gauge.value() > 0.0),
        })
    });
    links.collect()
}

/// Returns the longest round trip of the links that are not broken.
pub(crate) fn longest_round_trip(links: &[Link]) -> Option<Duration> {
    let working = links.iter().filter(|link| link.state != LinkState::Broken);
    working.filter_map(|link| link.round_trip).max()
}

/// Returns the extra time to add to a timeout on a network with this round trip. The timeouts
/// themselves assume a fast network.
pub(crate) fn allowance(round_trip: Duration) -> Duration {
    round_trip.min(ROUND_TRIP_MAX) * ROUND_TRIPS_ALLOWED
}
