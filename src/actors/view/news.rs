//! What has happened to the view, for the log.

use crate::core::id::Address;
use crate::core::membership::view::{ForgetBlocker, ForgetReason, MembershipEvent};

pub(super) fn log(event: MembershipEvent) {
    match event {
        MembershipEvent::Joined(peer) => log::info!("{peer} joined"),
        MembershipEvent::Returned(peer) => log::info!("{peer} is back"),
        MembershipEvent::Restarted(peer) => log::info!("{peer} is back: it was restarted"),
        MembershipEvent::Lost(peer) => log::info!("{peer} lost"),
        MembershipEvent::GraceEnded(peer) => log::info!("{peer} lost: it never answered"),
        MembershipEvent::Added(peer) => log::info!("{peer} added by an operator, awaited"),
        MembershipEvent::Removed(peer) => log::info!("{peer} removed by an operator"),
        MembershipEvent::Readmitted(peer) => log::info!("{peer} re-admitted"),
        MembershipEvent::ForgottenLocally(peer, reason) => log_forgets(peer, reason),
        MembershipEvent::ForgottenByPeer {
            address,
            decided_by: by,
        } => {
            log::info!("{address} is forgotten: {by} decided so");
        }
        MembershipEvent::GenerationRenewed => {
            log::warn!(
                "this node was forgotten or superseded: it takes a later generation and merges its data"
            );
        }
        MembershipEvent::ForgetBlocked(why) => log_no_room(why),
        MembershipEvent::MapActivated {
            id,
            shards,
            own_shard: own,
            settings_conflict: contradicts,
        } => {
            if contradicts {
                log::error!(
                    "nodes were started with different VIEW or SHARD_COUNT: the shards are dealt as in map {id}"
                );
            }
            let own = own.map_or_else(|| "none".to_owned(), |shard| shard.to_string());
            log::info!(
                "shard map {id} is in force: {shards} shards, of which this node keeps {own}"
            );
        }
    }
}

fn log_no_room(why: ForgetBlocker) {
    let why = match why {
        ForgetBlocker::NoMemberDown => "no member is down; one that is up holds them back",
        ForgetBlocker::NeverSeen(address) => &format!(
            "{address} belongs to the cluster, but nobody was ever met there; if nobody will come, `causet forget {address}`"
        ),
        ForgetBlocker::Minority => {
            "it may be this side that is cut off: not more than half are up; \
             an operator can decide, by `causet forget`"
        }
    };
    log::warn!("there are too many tombstones, and nobody is forgotten for them: {why}");
}

fn log_forgets(address: Address, reason: ForgetReason) {
    let why = match reason {
        ForgetReason::Operator => "an operator decided so",
        ForgetReason::Age => "it has been down for too long",
        ForgetReason::TombstoneLimit => "too many deletes waited for it",
    };
    log::warn!(
        "{address} is forgotten: {why}; writes that only it has are missing until it returns"
    );
}
