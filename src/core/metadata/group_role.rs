//! The role of a write in a *group*: a Redis transaction, script or command of several writes.

/// The position of a write in a *group*: a Redis transaction, script or command of several writes.
/// The role tells the node which admission checks to relax, so that the group does not fail halfway
/// (protocol §29). The variants' numbers are part of the peer protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum GroupRole {
    /// The write gets all the usual checks.
    #[default]
    Alone = 0,
    /// A dry run: the write is checked, but not made. If the write would succeed, the outcome is
    /// `Edited` with the number of bytes that the write would add.
    Trial = 1,
    /// The first write of a group, made after a check that the whole group fits into the store. The
    /// write may use the store's reserve, the extra room above its size limit.
    Admitted = 2,
    /// A later write of a group that runs outside a span, and so is not replicated atomically. The
    /// write may exceed the store's size limit, and is not refused after a pause of the process.
    InSteps = 3,
    /// Like `InSteps`, but within a span, whose writes are replicated atomically. The write is also
    /// accepted if memory is short, because a span's size is limited.
    InSpan = 4,
    /// A write of a worker's record of the job that it has just popped. The pop has freed about as
    /// much room, so the write may exceed even the reserve.
    Prepaid = 5,
}

impl GroupRole {
    pub(super) fn from_number(number: u64) -> Option<Self> {
        [
            Self::Alone,
            Self::Trial,
            Self::Admitted,
            Self::InSteps,
            Self::InSpan,
            Self::Prepaid,
        ]
        .into_iter()
        .find(|it| *it as u64 == number)
    }

    /// True if the write is allowed even if it makes the store exceed its size limit.
    pub fn may_use_reserve(self) -> bool {
        self >= Self::Admitted
    }

    /// True if the write's group has already made other writes.
    pub fn continues_group(self) -> bool {
        matches!(self, Self::InSteps | Self::InSpan)
    }
}
