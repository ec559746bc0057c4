//! The one check that ends an upgrade from release 0.7.0 (protocol §23).
//!
//! A member is *old* once a link or a data directory of 0.7.0 shows that it runs that release, and
//! until it speaks the latest protocol. The check passes when no member is old. A node that has
//! just started first waits for its members to answer, because it may know nothing of them yet.
//!
//! The result is never undone. From then on the node may write what 0.7.0 cannot read, and refuses
//! that release.

use std::collections::BTreeSet;

use crate::core::Millis;
use crate::core::id::Address;

/// The latest version of the peer protocol.
pub const PROTOCOL: u8 = 14;

/// After the node's start, the check waits this long for a silent member. It waits for an old
/// member without a limit.
const ANSWER_WAIT_MS: Millis = 10_000;

/// The state of one node's upgrade check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct UpgradeCheck {
    /// The nodes that are known to run 0.7.0. Empty once the check has passed.
    old: BTreeSet<Address>,
    wait_until: Millis,
    has_passed: bool,
}

impl UpgradeCheck {
    /// Begins the check at a node that starts at `now`, and knows of no old member.
    pub(super) fn new(now: Millis) -> Self {
        Self {
            old: BTreeSet::new(),
            wait_until: now + ANSWER_WAIT_MS,
            has_passed: false,
        }
    }

    /// Takes over what the data directory shows.
    pub(super) fn resume(&mut self, has_passed: bool, old: BTreeSet<Address>) {
        self.has_passed = has_passed;
        self.old = if has_passed { BTreeSet::new() } else { old };
    }

    /// Records whether the link to `peer` has this release's protocol.
    pub(super) fn record_link(&mut self, peer: Address, is_current: bool) {
        if is_current {
            self.old.remove(&peer);
        } else if !self.has_passed {
            self.old.insert(peer);
        }
    }

    /// Drops the old nodes for which `is_known` is false.
    pub(super) fn retain(&mut self, is_known: impl Fn(Address) -> bool) {
        self.old.retain(|it| is_known(*it));
    }

    /// Passes the check if no member is old, and all members have answered or had the time to.
    pub(super) fn evaluate(
        &mut self,
        is_member: impl Fn(Address) -> bool,
        have_all_answered: bool,
        now: Millis,
    ) {
        if (have_all_answered || now >= self.wait_until) && !self.old.iter().copied().any(is_member)
        {
            self.has_passed = true;
            self.old.clear();
        }
    }

    pub(super) fn old(&self) -> &BTreeSet<Address> {
        &self.old
    }

    pub(super) fn has_passed(&self) -> bool {
        self.has_passed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::member;

    fn passes(check: &mut UpgradeCheck, have_all_answered: bool, now: Millis) -> bool {
        check.evaluate(|it| it != member(9).address(), have_all_answered, now);
        check.has_passed()
    }

    #[test]
    fn a_silent_member_delays_the_check_for_ten_seconds() {
        assert!(passes(&mut UpgradeCheck::new(500), true, 500));
        let mut check = UpgradeCheck::new(500);
        assert!(!passes(&mut check, false, 10_499));
        assert!(passes(&mut check, false, 10_500));
    }

    #[test]
    fn a_member_is_old_from_each_link_of_protocol_13_until_it_speaks_14() {
        let [two, three] = [2, 3].map(|it| member(it).address());
        let mut check = UpgradeCheck::new(0);
        check.resume(false, [two, three].into());
        check.record_link(two, true);
        assert!(!passes(&mut check, true, 60_000));
        check.record_link(two, false);
        check.record_link(three, true);
        assert!(!passes(&mut check, true, 60_000));
        check.record_link(two, true);
        assert!(passes(&mut check, true, 60_000));
    }

    #[test]
    fn an_old_node_that_is_no_member_does_not_count_and_nothing_undoes_the_result() {
        let mut check = UpgradeCheck::new(0);
        check.record_link(member(9).address(), false);
        assert!(passes(&mut check, true, 0));
        check.record_link(member(2).address(), false);
        assert!(passes(&mut check, false, 0) && check.old().is_empty());
    }
}
