//! What is not well, and what to do next.

use std::collections::BTreeMap;

use super::found::{Found, Replica, State};
use crate::cli::output::{list, span};
use crate::core::sharding::map::NODES_MIN;

/// Below that PUTs are refused.
const ROOM_BYTES: u64 = 64 << 20;
/// What all have is a few seconds old where nobody lags behind.
const STABLE_WITHIN: u64 = 10;

/// Something that is not well.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Problem {
    /// A sentence without its end.
    pub(super) what: String,
    /// What to do about it.
    pub(super) next: String,
}

/// All of them, the worst first.
pub(super) fn problems(found: &Found) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut add = |what: String, next: String| problems.push(Problem { what, next });
    if let Some(shard) = unserved(found) {
        let next = "start them again; its keys can neither be read nor written until then";
        add(format!("no replica of {shard} is up"), next.to_owned());
    }
    let all = found.replicas.len();
    let in_state = |state: State| -> Vec<&Replica> {
        let replicas = found.replicas.iter();
        replicas.filter(|replica| replica.state == state).collect()
    };
    let down = in_state(State::Down);
    if let Some(first) = down.first() {
        let is = if down.len() == 1 { "is" } else { "are" };
        let who = list(down.iter().map(|replica| name_and_absence(replica)));
        let next = format!(
            "start it again, or if it is gone for good: causet forget {}",
            first.address
        );
        add(
            format!("{} of {all} replicas {is} down: {who}", down.len()),
            next,
        );
    }
    for replica in in_state(State::Silent) {
        let next = "see whether its process is paused or overloaded, or its machine cut off";
        add(
            format!("{} does not answer", replica.address),
            next.to_owned(),
        );
    }
    for replica in &found.replicas {
        of_one(replica, &mut add);
    }
    // Without shards everybody has everything, however few they are.
    let is_sharded = found.is_sharded();
    for shard in (0..found.shards)
        .filter(|_| is_sharded)
        .map(|n| format!("s{n}"))
    {
        let keeps = |replica: &&Replica| replica.shard.as_ref() == Some(&shard);
        if found.replicas.iter().filter(keeps).count() < NODES_MIN {
            let next = format!("causet add-member {shard} HOST:PORT, or causet reshard");
            add(format!("{shard} has fewer than two replicas"), next);
        }
    }
    let age = found.stable_age.unwrap_or_default();
    if found.from_afar && problems.is_empty() && age > STABLE_WITHIN {
        problems.push(Problem {
            what: format!(
                "some replica lacks what was written in the last {}",
                span(age)
            ),
            next: "ask each one of them: causet status --node …".to_owned(),
        });
    }
    problems
}

fn name_and_absence(replica: &Replica) -> String {
    let address = replica.address;
    match replica.missed_for {
        Some(seconds) => format!("{address}, missed for {}", span(seconds)),
        None => address.to_string(),
    }
}

/// A shard that nobody serves.
fn unserved(found: &Found) -> Option<&String> {
    let mut served: BTreeMap<&String, bool> = BTreeMap::new();
    for replica in &found.replicas {
        if let Some(shard) = &replica.shard {
            *served.entry(shard).or_default() |=
                matches!(replica.state, State::Up | State::SeenByOthers);
        }
    }
    let mut unserved = served.into_iter().filter(|(_, served)| !served);
    unserved.next().map(|(shard, _)| shard)
}

/// What is not well with a replica that answers.
fn of_one(replica: &Replica, add: &mut impl FnMut(String, String)) {
    let address = replica.address;
    if let State::NotReady(why) = &replica.state {
        let next = if why.contains("removed") {
            format!(
                "causet view add {address} takes it back; if it was forgotten, it empties itself then"
            )
        } else {
            "look again in a few seconds, and if that stays read its log".to_owned()
        };
        add(format!("{address} serves no clients ({why})"), next);
    }
    if !replica.does_not_see.is_empty() {
        let others = list(&replica.does_not_see);
        let next = "if that stays, see that TCP and UDP pass between them";
        add(format!("{address} does not see {others}"), next.to_owned());
    }
    if let Some(lack) = &replica.lack {
        let (whose, ago) = (list(&lack.writers), span(lack.seconds()));
        let next = "it catches up by itself, within seconds after a cut: look again";
        add(
            format!("{address} is {ago} behind {whose}"),
            next.to_owned(),
        );
    }
    if let Some(other) = replica.contradicts {
        let next = "keys that expire explain it for a moment: look again; if it stays, it is a bug to report";
        add(
            format!("{address} and {other} have the same writes, but other values"),
            next.to_owned(),
        );
    }
    let free = replica.metrics.of("causet_directory_free_bytes");
    if free.is_some_and(|free| free < ROOM_BYTES) {
        let next = "make room there: PUTs get 507 until then";
        add(format!("the disk of {address} is full"), next.to_owned());
    }
}
