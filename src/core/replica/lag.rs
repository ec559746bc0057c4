//! Estimates for how long each peer has lacked a write that this replica accepted.
//!
//! The replica keeps no list of its writes. It notes the tick at which a peer first falls behind.
//! Whenever the peer then confirms more, the oldest write that it lacks is younger than the last
//! one that it has, so that write's timestamp moves the estimate forward.

use std::collections::BTreeMap;

use super::Replica;
use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, Writer};

/// The state of a peer that lacks some of this replica's writes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lag {
    /// The timestamp of the last write that the peer has confirmed.
    confirmed: Timestamp,
    since: Millis,
}

impl Replica {
    /// Returns for how many milliseconds each of `peers` has lacked a write that this replica
    /// accepted. Call it at every tick; the results are up to one tick too low.
    pub fn measure_lags(
        &mut self,
        peers: impl IntoIterator<Item = Member>,
        wall_ms: u64,
        now: Millis,
    ) -> BTreeMap<Member, Millis> {
        let before = std::mem::take(&mut self.lags);
        let mut lags_ms = BTreeMap::new();
        for peer in peers {
            let lag = self.confirmed_if_behind(peer).map(|confirmed| {
                let written_at = now.saturating_sub(wall_ms.saturating_sub(confirmed.ms()));
                let since = match before.get(&peer) {
                    None => now,
                    Some(lag) if lag.confirmed < confirmed => lag.since.max(written_at),
                    Some(lag) => lag.since,
                };
                Lag { confirmed, since }
            });
            lags_ms.insert(peer, lag.map_or(0, |lag| now - lag.since));
            self.lags.extend(lag.map(|lag| (peer, lag)));
        }
        lags_ms
    }

    /// Returns the timestamp up to which `peer` has this node's writes, or `None` if it has all.
    /// The writes of this node's earlier generations count too.
    fn confirmed_if_behind(&self, peer: Member) -> Option<Timestamp> {
        let clocks = self.range_states.iter().map(|it| &it.coverage.clock);
        let entries = clocks.flat_map(|clock| clock.recent().iter());
        let own = entries.filter(|(writer, _)| writer.member == self.own);
        let behind = own.filter_map(|(writer, last)| {
            let confirmed = self.confirmed_upto(peer, writer);
            let is_owner = || self.cluster.slots_of(peer).intersects_range(writer.range);
            (confirmed < last && is_owner()).then_some(confirmed)
        });
        behind.min()
    }

    fn confirmed_upto(&self, peer: Member, writer: Writer) -> Timestamp {
        let ack = self.push_acks.get(&peer).filter(|(of, _)| *of == writer);
        let reports = self.stability.peer(peer, &self.cluster).into_iter();
        let states = reports.flat_map(|reports| &reports.latest.report.range_states);
        let states = states.filter(|state| state.slots.intersects_range(writer.range));
        let reported = states.map(|state| state.coverage.clock.get(&writer)).min();
        reported.max(ack.map(|(_, upto)| *upto)).unwrap_or_default()
    }
}
