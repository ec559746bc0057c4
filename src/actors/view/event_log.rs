//! Writes membership events to the log.

use crate::core::id::Address;
use crate::core::membership::view::{ForgetBlocker, ForgetReason, MembershipEvent};

pub(super) fn log(event: MembershipEvent) {
    match event {
        MembershipEvent::Joined(peer) => log::info!("{peer} joined"),
        MembershipEvent::Returned(peer) => log::info!("{peer} is back"),
        MembershipEvent::Restarted(peer) => log::info!("{peer} is back after a restart"),
        MembershipEvent::Lost(peer) => log::info!("{peer} lost: it stopped responding or left"),
        MembershipEvent::GraceEnded(peer) => log::info!("{peer} lost: it never responded"),
        MembershipEvent::Added(peer) => {
            log::info!("{peer} added by an operator; waiting for it to respond");
        }
        MembershipEvent::Removed(peer) => log::info!("{peer} removed by an operator"),
        MembershipEvent::Readmitted(peer) => log::info!("{peer} readmitted"),
        MembershipEvent::ForgottenLocally(peer, reason) => log_forgotten(peer, reason),
        MembershipEvent::ForgottenByPeer {
            address,
            decided_by,
        } => log::info!("{address} was forgotten by {decided_by}"),
        MembershipEvent::GenerationRenewed => log::warn!(
            "this node was forgotten or superseded; rejoining with a new generation and merging \
             its data"
        ),
        MembershipEvent::ForgetBlocked(blocker) => log_forget_blocked(blocker),
        MembershipEvent::MapActivated {
            id,
            shards,
            own_shard,
            settings_conflict,
        } => {
            if settings_conflict {
                log::error!(
                    "nodes were started with different VIEW or SHARD_COUNT values; using shard \
                     map {id}"
                );
            }
            let own = own_shard.map_or_else(|| "none".to_owned(), |shard| shard.to_string());
            log::info!("shard map {id} is active: {shards} shards, this node owns {own}");
        }
    }
}

fn log_forget_blocked(blocker: ForgetBlocker) {
    let reason = match blocker {
        ForgetBlocker::NoMemberDown => "the member that blocks garbage collection is not down",
        ForgetBlocker::Minority => {
            "this node may be on the minority side of a partition; an operator can decide with \
             `causet forget`"
        }
    };
    log::warn!("the tombstone limit is reached, but no member can be forgotten: {reason}");
}

fn log_forgotten(address: Address, reason: ForgetReason) {
    let reason = match reason {
        ForgetReason::Operator => "an operator requested it",
        ForgetReason::Age => "it has been down for too long",
        ForgetReason::TombstoneLimit => "it is down and the tombstone limit is reached",
    };
    log::warn!(
        "forgot {address} because {reason}; writes that only it has are missing until it returns"
    );
}
