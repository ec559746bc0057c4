//! Messages about the state of the whole node, which several actors handle.

use crate::core::accounting::memory::MemoryUse;
use crate::core::roles::RegionSettings;

/// Node → `Store` and `Causality`: the resident memory of the process has been measured.
#[derive(Debug, Clone, Copy)]
pub struct MemoryMeasured(pub MemoryUse);

/// Node → `Store`, `View` and `Site`: the configuration file has new settings for the regions.
#[derive(Debug, Clone)]
pub struct RegionsConfigured(pub RegionSettings);

/// Node → every actor: stops the actor at once and leaves its requests unanswered, as a crash
/// would. Actors keep each other alive by holding channels to each other, so they never stop
/// without this message.
#[derive(Debug, Clone, Copy)]
pub struct Halt;

/// `Causality` → `View` and `Broadcaster`: the disk has begun to hang, or works again. While the
/// disk hangs, the node closes its links, and does not decide to stop waiting for any member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskStateChanged {
    /// True if the disk hangs.
    pub is_hung: bool,
}
