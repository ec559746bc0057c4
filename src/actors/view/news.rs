//! What has happened to the view, for the log.

use crate::core::id::Address;
use crate::core::membership::view::{Event, ForgetReason, NoRoom};

pub(super) fn log(event: Event) {
    match event {
        Event::Joined(peer) => log::info!("{peer} joined"),
        Event::Back(peer) => log::info!("{peer} is back"),
        Event::Restarted(peer) => log::info!("{peer} is back: it was restarted"),
        Event::Lost(peer) => log::info!("{peer} lost"),
        Event::Unanswered(peer) => log::info!("{peer} lost: it never answered"),
        Event::Added(peer) => log::info!("{peer} added by an operator, awaited"),
        Event::Removed(peer) => log::info!("{peer} removed by an operator"),
        Event::Readmitted(peer) => log::info!("{peer} re-admitted"),
        Event::Forgets(peer, reason) => log_forgets(peer, reason),
        Event::Forgotten { address, by } => {
            log::info!("{address} is forgotten: {by} decided so");
        }
        Event::Renewed => {
            log::warn!(
                "this node was forgotten or superseded: it takes a later generation and merges its data"
            );
        }
        Event::NoRoom(why) => log_no_room(why),
        Event::MapInForce {
            id,
            shards,
            own,
            contradicts,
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

fn log_no_room(why: NoRoom) {
    let why = match why {
        NoRoom::NobodyDown => "no member is down; one that is up holds them back",
        NoRoom::NeverMet(address) => &format!(
            "{address} belongs to the cluster, but nobody was ever met there; if nobody will come, `causet forget {address}`"
        ),
        NoRoom::SmallerSide => {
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
        ForgetReason::Room => "too many deletes waited for it",
    };
    log::warn!(
        "{address} is forgotten: {why}; writes that only it has are missing until it returns"
    );
}
