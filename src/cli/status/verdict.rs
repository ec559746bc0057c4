//! What is not well, and what to do next.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use super::found::{Found, Replica, State};
use super::refusals::{foreign_clusters, misdirected};
use crate::cli::output::{list, span};
use crate::core::id::Address;
use crate::core::sharding::map::REPLICAS_MIN;

/// Below that PUTs are refused.
const ROOM_BYTES: u64 = 64 << 20;
/// What all have is a few seconds old where nobody lags behind.
const STABLE_WITHIN: u64 = 10;
/// A vector clock with more entries gets a warning.
const CLOCK_ENTRIES_WARNED: u64 = 100_000;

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
    let mut problems = unserved_shards(found);
    // Refusals come before the members that are down, because they may be the cause.
    problems.extend(foreign_clusters(&found.replicas));
    problems.extend(misdirected(&found.replicas));
    let mut add = |what: String, next: String| problems.push(Problem { what, next });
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
        // A shard without any owner is already reported as unserved.
        if (1..REPLICAS_MIN).contains(&found.replicas.iter().filter(keeps).count()) {
            let next = format!("causet add-member {shard} HOST:PORT, or causet reshard");
            add(format!("{shard} has fewer than two replicas"), next);
        }
    }
    problems.extend(differing_pairs(&found.replicas));
    problems.extend(pending_merge(&found.replicas));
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

/// Conditions that leave the cluster well.
pub(super) fn warnings(found: &Found) -> Vec<Problem> {
    let large_clock = |replica: &Replica| {
        let entries = replica.metrics.of("causet_clock_entries")?;
        (entries > CLOCK_ENTRIES_WARNED).then(|| Problem {
            what: format!(
                "the vector clock of {} has {entries} entries",
                replica.address
            ),
            next: "each start of a node that then takes writes adds one for good: look for a \
                   node that restarts in a loop"
                .to_owned(),
        })
    };
    found.replicas.iter().filter_map(large_clock).collect()
}

/// The shards with no owner up. Forgotten owners are not listed, so this goes by the shard count.
fn unserved_shards(found: &Found) -> Vec<Problem> {
    let unserved = |shard: String| {
        let owns = |replica: &&Replica| replica.shard.as_ref() == Some(&shard);
        let owners: Vec<&Replica> = found.replicas.iter().filter(owns).collect();
        let is_up = |owner: &&Replica| matches!(owner.state, State::Up | State::SeenByOthers);
        let next = if owners.is_empty() {
            format!(
                "its replicas were forgotten: start one with its data to get its keys back, or \
                 run causet add-member {shard} HOST:PORT to go on without them"
            )
        } else {
            "start them again; its keys can neither be read nor written until then".to_owned()
        };
        let what = format!("no replica of {shard} is up");
        (!owners.iter().any(is_up)).then_some(Problem { what, next })
    };
    let shards = (0..found.shards).map(|n| format!("s{n}"));
    shards.filter_map(unserved).collect()
}

/// Each pair of replicas whose values differ, by their own comparison or by this command's.
fn differing_pairs(replicas: &[Replica]) -> Vec<Problem> {
    const REPAIRING: &str =
        "a full repair starts by itself: look again; if it stays, read their logs";
    const UNCONFIRMED: &str =
        "keys that expire explain it for a moment: look again; if it stays, it is a bug to report";
    let mut pairs: BTreeMap<(Address, Address), &str> = BTreeMap::new();
    for replica in replicas {
        let pair = |other: Address| (replica.address.min(other), replica.address.max(other));
        if let Some(other) = replica.contradicts {
            pairs.entry(pair(other)).or_insert(UNCONFIRMED);
        }
        let series = replica.metrics.raised("causet_replica_differs");
        let peers = series.filter_map(|labels| labels.get("peer")?.parse().ok());
        pairs.extend(peers.map(|peer| (pair(peer), REPAIRING)));
    }
    let problem = |((one, other), next): ((Address, Address), &str)| Problem {
        what: format!("{one} and {other} have the same writes, but other values"),
        next: next.to_owned(),
    };
    pairs.into_iter().map(problem).collect()
}

fn pending_merge(replicas: &[Replica]) -> Option<Problem> {
    let is_merging = |replica: &&Replica| replica.metrics.of("causet_merge_pending") == Some(1);
    let merging = replicas.iter().filter(is_merging);
    let merging: Vec<Address> = merging.map(|replica| replica.address).collect();
    (!merging.is_empty()).then(|| Problem {
        what: format!("returning data is being merged at {}", list(&merging)),
        next: "it finishes by itself within seconds once all members are up or forgotten"
            .to_owned(),
    })
}

/// What is not well with a replica that answers.
fn of_one(replica: &Replica, add: &mut impl FnMut(String, String)) {
    let address = replica.address;
    if let State::NotReady(why) = &replica.state {
        let next = if why.contains("removed") {
            format!("causet view add {address} takes it back; it keeps its data, which then merges")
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
    let overruled = replica.metrics.signed("causet_clock_overruled_seconds");
    if let Some(seconds) = overruled.filter(|seconds| *seconds != 0) {
        let side = if seconds > 0 { "ahead of" } else { "behind" };
        let by = span(seconds.unsigned_abs());
        add(
            format!("the clock of {address} is {by} {side} the majority, which overrules it"),
            "set the clock of that machine, and check its NTP service".to_owned(),
        );
    }
    let free = replica.metrics.of("causet_directory_free_bytes");
    if free.is_some_and(|free| free < ROOM_BYTES) {
        let next = "make room there: PUTs get 507 until then";
        add(format!("the disk of {address} is full"), next.to_owned());
    }
}
