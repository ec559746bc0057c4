//! Adds bursts to a plan: several clients increment one counter at one node at the same moment.
//!
//! Random requests seldom wait for their turn together, so they would not share a check.

use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;
use rand::seq::SliceRandom;

use super::{DIGITS, Edit, PatchAction, PlannedWrite, ValueType};
use crate::plan::{CLIENTS, Plan};

const BURSTS: usize = 8;
/// The number of increments that join a planned one.
const FOLLOWERS: usize = 4;

/// Uses a separate random generator, so the rest of the plan stays the same.
pub(in crate::plan) fn with_bursts(mut plan: Plan) -> Plan {
    let mut leaders = plan.patch_requests.clone();
    leaders.shuffle(&mut ChaCha8Rng::seed_from_u64(plan.seed ^ 0xB025));
    let leaders = leaders.iter().filter_map(|it| match &it.event.action {
        PatchAction::Write(write) if matches!(write.edit, Edit::Increment(_)) => Some((it, write)),
        _ => None,
    });
    for (leader, write) in leaders.take(BURSTS) {
        for (step, digit) in (1..=FOLLOWERS).zip(first_unused_digit(&plan, write.key)..DIGITS) {
            let mut follower = leader.clone();
            follower.event.client = (leader.event.client + step) % CLIENTS;
            follower.event.action = PatchAction::Write(PlannedWrite {
                edit: Edit::Increment(digit),
                ..write.clone()
            });
            plan.patch_requests.push(follower);
        }
    }
    plan.patch_requests.sort_by_key(|it| it.at_ms);
    plan
}

fn first_unused_digit(plan: &Plan, key: u32) -> u32 {
    let writes = (plan.patch_requests.iter()).flat_map(|it| it.event.action.writes());
    let digit_of = |write: &PlannedWrite| match write.edit {
        Edit::Increment(digit)
        | Edit::IncrementOnce(digit)
        | Edit::Put(ValueType::Counter, digit) => Some(digit),
        _ => None,
    };
    let digits = writes.filter(|it| it.key == key).filter_map(digit_of);
    digits.max().map_or(0, |digit| digit + 1)
}
