//! Minimizes a failing plan by removing watchers, requests and faults while the failure persists.
//!
//! This is delta debugging (Zeller and Hildebrandt, 2002): it removes halves first, then ever
//! smaller chunks, down to single events. The result need not be the smallest failing plan, but no
//! single event can be removed from it.

use super::plan::Plan;

/// Selects the list from which to remove events: the plan's faults, requests or watchers.
#[derive(Debug, Clone, Copy)]
enum Part {
    Faults,
    Operations,
    PatchRequests,
    StringRequests,
    Watchers,
}

/// Removes events from `plan` while `fails` stays true, and returns the shortest failing plan
/// found. Calls `fails` at most `tries_max` times.
pub fn shrink(plan: &Plan, tries_max: usize, mut fails: impl FnMut(&Plan) -> bool) -> Plan {
    let mut best = plan.clone();
    let mut tries = 0;
    loop {
        let before = size(&best);
        for part in [
            Part::Watchers,
            Part::Operations,
            Part::PatchRequests,
            Part::StringRequests,
            Part::Faults,
        ] {
            shrink_part(&mut best, part, tries_max, &mut tries, &mut fails);
        }
        if size(&best) == before || tries >= tries_max {
            return best;
        }
    }
}

fn size(plan: &Plan) -> usize {
    plan.faults.len()
        + plan.operations.len()
        + plan.patch_requests.len()
        + plan.string_requests.len()
        + plan.watchers.len()
}

fn len(plan: &Plan, part: Part) -> usize {
    match part {
        Part::Faults => plan.faults.len(),
        Part::Operations => plan.operations.len(),
        Part::PatchRequests => plan.patch_requests.len(),
        Part::StringRequests => plan.string_requests.len(),
        Part::Watchers => plan.watchers.len(),
    }
}

fn shrink_part(
    best: &mut Plan,
    part: Part,
    tries_max: usize,
    tries: &mut usize,
    fails: &mut impl FnMut(&Plan) -> bool,
) {
    let mut chunk = len(best, part).div_ceil(2);
    while chunk > 0 {
        let mut from = 0;
        while from < len(best, part) && *tries < tries_max {
            let shorter = without(best, part, from, chunk);
            *tries += 1;
            if fails(&shorter) {
                *best = shorter;
            } else {
                from += chunk;
            }
        }
        chunk /= 2;
    }
}

fn without(plan: &Plan, part: Part, from: usize, count: usize) -> Plan {
    let mut shorter = plan.clone();
    let to = (from + count).min(len(plan, part));
    match part {
        Part::Faults => drop(shorter.faults.drain(from..to)),
        Part::Operations => drop(shorter.operations.drain(from..to)),
        Part::PatchRequests => drop(shorter.patch_requests.drain(from..to)),
        Part::StringRequests => drop(shorter.string_requests.drain(from..to)),
        Part::Watchers => drop(shorter.watchers.drain(from..to)),
    }
    shorter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shrinking_keeps_only_the_events_that_the_failure_needs() {
        let plan = Plan::from_seed(3).with_watchers();
        let first = plan.operations[17].clone();
        let last = plan.operations[401].clone();
        let needed = |p: &Plan| p.operations.contains(&first) && p.operations.contains(&last);
        let short = shrink(&plan, 10_000, needed);
        assert_eq!(short.operations, [first.clone(), last.clone()]);
        assert!(short.faults.is_empty() && short.watchers.is_empty());
    }
}
