//! The membership role of the node at the other end of a link. The role decides whether this node
//! accepts the writes that the other node pushes (protocol §5).

use crate::core::wire::PushRefusal;

/// Whether the node at the other end of a link is a member, a removed member, or neither.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkRole {
    /// The peer is a member. This node connects to it, and the link carries writes.
    Member,
    /// An operator has removed the peer. This node connects to it, but the link carries no writes.
    Removed,
    /// The membership does not list the peer. The link carries no writes, and is discarded when its
    /// connection ends.
    Guest,
}

impl LinkRole {
    /// Returns the role of a peer that the membership lists. `removed` is true if an operator has
    /// removed the peer.
    pub fn of_member(removed: bool) -> Self {
        if removed { Self::Removed } else { Self::Member }
    }

    /// Returns the reason to refuse the writes that the peer pushes, or `None` if the link passes
    /// those writes to the replica. `has_room` is false while the replica is too busy to accept
    /// more work.
    pub fn push_refusal(self, is_steady: bool, has_room: bool) -> Option<PushRefusal> {
        match self {
            Self::Guest => Some(PushRefusal::UnknownSender),
            Self::Removed => Some(PushRefusal::NotServing),
            Self::Member if !is_steady => Some(PushRefusal::Unsteady),
            Self::Member => (!has_room).then_some(PushRefusal::Overloaded),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_push_needs_a_member_a_steady_link_and_room_in_this_order() {
        use PushRefusal::{NotServing, Overloaded, UnknownSender, Unsteady};
        let cases = [(false, false), (false, true), (true, false), (true, true)];
        let refusals = |role: LinkRole| cases.map(|(steady, room)| role.push_refusal(steady, room));
        assert_eq!(refusals(LinkRole::Guest), [Some(UnknownSender); 4]);
        assert_eq!(refusals(LinkRole::Removed), [Some(NotServing); 4]);
        assert_eq!(
            refusals(LinkRole::Member),
            [Some(Unsteady), Some(Unsteady), Some(Overloaded), None]
        );
    }
}
