//! The confirmations of node 1 as the home, and the answers of its peers.

use std::collections::BTreeSet;

use crate::core::Millis;
use crate::core::clock::Clock;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;
use crate::core::redis::confirmations::{Confirmations, RosterAdvice, RosterFacts, ShardMask};
use crate::core::sharding::map::ShardMap;
use crate::core::testing::{member, writer};
use crate::core::wire::election::Voter;
use crate::core::wire::relay::CopyRequest;

pub(super) const LAG_MS: Millis = 500;

pub(super) fn voter(node: u16) -> Voter {
    Voter {
        address: member(node).address(),
        run: writer(node).generation,
    }
}

pub(super) fn addresses(nodes: &[u16]) -> BTreeSet<Address> {
    nodes.iter().map(|it| voter(*it).address).collect()
}

pub(super) struct Home {
    pub(super) confirmations: Confirmations,
    pub(super) facts: RosterFacts,
    pub(super) now: Millis,
    /// The nodes whose grants do not arrive.
    pub(super) silent: BTreeSet<Address>,
    /// The requests that have had no answer.
    requests: Vec<(Address, CopyRequest)>,
}

impl Home {
    /// Returns the home of nodes 1 to 3, which all own the only shard.
    pub(super) fn of_three() -> Self {
        Self::new(3, &[1], ShardMap::unsharded())
    }

    /// Returns the home of nodes 1 to 4. Nodes 2 and 4 own the other shard, and node 2 serves it.
    pub(super) fn of_two_shards() -> Self {
        Self::new(
            4,
            &[1, 2],
            ShardMap::initial((1..=4).map(member), 2).unwrap(),
        )
    }

    fn new(size: u16, serving: &[u16], map: ShardMap) -> Self {
        let facts = RosterFacts {
            members: (1..=size).map(voter).collect(),
            applicants: BTreeSet::new(),
            prompt: (1..=size).map(|it| (voter(it), 0)).collect(),
            majority_time: 0,
            serving: addresses(serving),
            stopping: BTreeSet::new(),
            has_long_span: false,
            map,
            is_resharding: false,
            stable: Timestamp::ZERO,
        };
        let mut confirmations = Confirmations::new(voter(1), 7, LAG_MS, facts.clone());
        confirmations.review(facts.clone(), 0);
        Self {
            confirmations,
            facts,
            now: 0,
            silent: BTreeSet::new(),
            requests: Vec::new(),
        }
    }

    /// Returns a history whose latest write is that of `node` at `ms`.
    pub(super) fn history(&self, node: u16, ms: u64) -> Clock {
        let writer = Writer {
            range: self.facts.map.range_of(member(node)).unwrap(),
            ..writer(node)
        };
        [(writer, Timestamp::from_ms(ms))].into_iter().collect()
    }

    /// Lets a reply show the write of `node` at `ms`, and returns the writes for which it waits.
    pub(super) fn show(&mut self, node: u16, ms: u64) -> Clock {
        let history = self.history(node, ms);
        let shown = (self.confirmations).await_shown(&history, ShardMask::ALL, self.now);
        self.send();
        shown.unwrap()
    }

    /// Lets time pass, in which all nodes that are not silent grant renewals.
    pub(super) fn pass(&mut self, ms: Millis) -> RosterAdvice {
        self.now += ms;
        self.facts.majority_time = self.now;
        for (node, granted_at) in &mut self.facts.prompt {
            if !self.silent.contains(&node.address) {
                *granted_at = self.now;
            }
        }
        self.review()
    }

    pub(super) fn review(&mut self) -> RosterAdvice {
        let advice = self.confirmations.review(self.facts.clone(), self.now);
        self.send();
        advice
    }

    /// Returns the nodes that owe an answer.
    pub(super) fn asked(&self) -> BTreeSet<Address> {
        self.requests.iter().map(|it| it.0).collect()
    }

    /// Removes and returns the oldest request to `node`.
    #[track_caller]
    pub(super) fn take_request(&mut self, node: u16) -> CopyRequest {
        let index = (self.requests.iter()).position(|it| it.0 == voter(node).address);
        self.requests.remove(index.expect("the node was asked")).1
    }

    #[track_caller]
    pub(super) fn answer(&mut self, node: u16) {
        let request = self.take_request(node);
        self.confirmations
            .confirm(voter(node), request.id, self.now);
        self.send();
    }

    pub(super) fn covers(&self, writes: &Clock) -> bool {
        self.confirmations.covers(writes)
    }

    fn send(&mut self) {
        (self.requests).extend(self.confirmations.next_requests(self.now));
    }
}
