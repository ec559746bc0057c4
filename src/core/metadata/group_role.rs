//! The role of a write in a *group*: a Redis transaction, script or command of several writes.

/// Tells the gate which checks to relax for a write, so that its group (a Redis transaction, script
/// or command of several writes) does not fail halfway (protocol §29). The numbers are part of
/// protocol 12.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum GroupRole {
    /// The write gets all the usual checks.
    #[default]
    Alone = 0,
    /// A dry run: the write is checked, but not made. If it would succeed, its outcome is `Edited`
    /// with the bytes that it would add.
    Trial = 1,
    /// The first write of a group that was found to fit into the store. It may use the store's
    /// reserve.
    Admitted = 2,
    /// A later write of a group that runs outside a span. It may use the reserve, and is not
    /// refused after a pause of the process.
    InSteps = 3,
    /// Like `InSteps`, but within a span. The write is also accepted if memory is short, because a
    /// span's size is limited.
    InSpan = 4,
}

impl GroupRole {
    pub(super) fn from_number(number: u64) -> Option<Self> {
        [
            Self::Alone,
            Self::Trial,
            Self::Admitted,
            Self::InSteps,
            Self::InSpan,
        ]
        .into_iter()
        .find(|it| *it as u64 == number)
    }

    /// True if the write may take a full store beyond its limit.
    pub fn may_use_reserve(self) -> bool {
        self >= Self::Admitted
    }

    /// True if the write's group has already made other writes.
    pub fn continues_group(self) -> bool {
        self >= Self::InSteps
    }
}
