//! The role of a link's peer, and whether the link takes its pushes (protocol §5).

use crate::core::wire::PushRefusal;

/// Whether the node at the other end of a link is a member, a removed member, or neither.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkRole {
    /// The view lists the node. The link dials it and carries writes.
    Member,
    /// An operator has removed the node. The link dials it, but carries no writes.
    Removed,
    /// The view does not list the node. The link carries no writes, and ends with its connection.
    Guest,
}

impl LinkRole {
    /// Returns the role of a node that the view lists.
    pub fn of_member(removed: bool) -> Self {
        if removed { Self::Removed } else { Self::Member }
    }

    /// Returns why the link refuses the peer's pushes, or `None` if it passes them to the replica.
    /// `has_room` is false while the replica takes no more work.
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
