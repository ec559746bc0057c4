//! Whom to ask for a key.

use crate::core::id::writer::Member;
use crate::core::id::{Address, ShardId};

use super::map::ShardMap;

/// What one node knows of the cluster that matters for finding a key. A value: whoever has it may use it for as long as it likes,
/// it only grows old.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topology {
    /// This node.
    pub own_address: Address,
    /// Who keeps what.
    pub map: ShardMap,
    /// The replicas believed up, this one included unless removed, sorted.
    pub view: Vec<Address>,
    /// Those of them that do not answer now, sorted: they are not asked.
    pub unreachable: Vec<Address>,
}

/// How a forwarded request chooses among the owners of its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwnerChoice {
    /// Any owner will do. Requests start at different owners by this counter, to spread the load.
    Rotating(usize),
    /// The first reachable owner in address order. An owner checks a conditional write against its
    /// own versions only, so racing conditional writes have one winner only if they meet there.
    First,
}

impl OwnerChoice {
    /// Whether the next owner is tried after a serving owner has refused the request, for unmet
    /// dependencies or overload. An unreachable or non-serving owner is always skipped.
    pub fn fails_over_on_refusal(self) -> bool {
        matches!(self, Self::Rotating(_))
    }
}

impl Topology {
    /// The members of a shard that are in the view, sorted; `None` if there is no such shard.
    pub fn members(&self, shard: ShardId) -> Option<Vec<Address>> {
        let members = self.view.iter().copied();
        let members = members.filter(|node| self.map.is_owner(Member::new(*node), shard));
        self.map.has_shard(shard).then(|| members.collect())
    }

    /// Whether this node was taken out of the view.
    pub fn is_removed(&self) -> bool {
        self.view.binary_search(&self.own_address).is_err()
    }

    /// Whether this node keeps the shard itself.
    pub fn owns(&self, shard: ShardId) -> bool {
        self.map.is_owner(Member::new(self.own_address), shard)
    }

    /// The reachable owners of a shard other than this node, in the order in which to try them.
    pub fn candidates(&self, shard: ShardId, choice: OwnerChoice) -> Vec<Address> {
        let members = self.members(shard).unwrap_or_default().into_iter();
        let others = members.filter(|node| *node != self.own_address && self.is_reachable(*node));
        let mut candidates: Vec<Address> = others.collect();
        if let OwnerChoice::Rotating(turn) = choice
            && !candidates.is_empty()
        {
            let first = turn % candidates.len();
            candidates.rotate_left(first);
        }
        candidates
    }

    /// Whether a node may be asked now with hope for an answer.
    pub fn is_reachable(&self, node: Address) -> bool {
        self.view.binary_search(&node).is_ok() && self.unreachable.binary_search(&node).is_err()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::member;

    fn addresses(names: &[u16]) -> Vec<Address> {
        names.iter().map(|n| member(*n).address()).collect()
    }

    /// Nodes 1, 3, 5 and 7 keep `s0`, nodes 2, 4, 6 `s1`; this one is node 1.
    fn topology(view: &[u16], silent: &[u16]) -> Topology {
        Topology {
            own_address: member(1).address(),
            map: ShardMap::initial((1..=7).map(member), 2).unwrap(),
            view: addresses(view),
            unreachable: addresses(silent),
        }
    }

    const S0: ShardId = ShardId(0);
    const S1: ShardId = ShardId(1);

    #[test]
    fn members_are_those_in_the_view() {
        let topology = topology(&[1, 2, 3, 6], &[]);
        assert_eq!(topology.members(S0), Some(addresses(&[1, 3])));
        assert_eq!(topology.members(S1), Some(addresses(&[2, 6])));
        assert_eq!(topology.members(ShardId(2)), None);
        assert!(topology.owns(S0) && !topology.owns(S1));
    }

    #[test]
    fn askers_take_turns_and_never_ask_the_silent_or_themselves() {
        let topology = topology(&[1, 2, 3, 4, 5, 6, 7], &[4]);
        let asked = |turn| topology.candidates(S1, OwnerChoice::Rotating(turn));
        assert_eq!(asked(0), addresses(&[2, 6]));
        assert_eq!(asked(1), addresses(&[6, 2]));
        assert_eq!(asked(2), asked(0));
        assert_eq!(
            topology.candidates(S0, OwnerChoice::Rotating(0)),
            addresses(&[3, 5, 7])
        );
        assert!(
            topology.is_reachable(member(2).address())
                && !topology.is_reachable(member(4).address())
        );
    }

    #[test]
    fn conditional_writes_try_the_reachable_owners_in_address_order() {
        let all = [1, 2, 3, 4, 5, 6, 7];
        let asked = |silent| topology(&all, silent).candidates(S1, OwnerChoice::First);
        assert_eq!(asked(&[]), addresses(&[2, 4, 6]));
        assert_eq!(asked(&[2]), addresses(&[4, 6]));
    }

    #[test]
    fn a_shard_that_nobody_in_the_view_keeps_has_nobody_to_ask() {
        let topology = topology(&[1, 3], &[]);
        assert!(topology.candidates(S1, OwnerChoice::Rotating(7)).is_empty());
        assert!(!topology.is_reachable(member(2).address()));
    }
}
