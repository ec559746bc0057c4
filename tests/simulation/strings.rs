//! Runs the simulator with string clients, on a few fixed seeds and scripts.

use std::ops::Range;

use causet::core::request::Expire;
use causet_simulator::plan::{
    CACHED_STRING_KEYS, Fault, LASTING_TTL_MS, Plan, StringCommand, Text,
};

use crate::script::Script;
use crate::seeds::{assert_occur, run_all};

const CACHED: u32 = 0;
const LOGIN: u32 = CACHED_STRING_KEYS;

/// The events that show that the oracle had something to judge.
const JUDGED: [&str; 6] = [
    "saves that began a life",
    "saves over a string cell",
    "saves that were touches",
    "snapshots of strings",
    "watch changes of strings",
    "strings in final reads",
];

#[track_caller]
fn assert_pass(seeds: Range<u64>, plan: fn(u64) -> Plan, events: &[&str]) {
    let batch = run_all(seeds, |seed| {
        plan(seed)
            .with_watchers()
            .with_tiny_budgets()
            .with_strings()
    });
    assert_occur(&batch, &[&JUDGED[..], events].concat());
}

fn set(number: u32, ttl_ms: u64) -> StringCommand {
    StringCommand::Set(Text::Short(number), Some(Expire::After(ttl_ms)))
}

#[test]
fn strings_pass_with_basic_faults() {
    let events = ["saves over a version", "saves that ended other lives"];
    assert_pass(1..4, Plan::from_seed, &events);
}

#[test]
fn sets_of_a_cache_entry_on_both_sides_of_a_cut_evict_it() {
    Script::new(3)
        .inject([Fault::CutOff(vec![2])])
        .send_string(2, CACHED, set(1, LASTING_TTL_MS))
        .wait(4_000)
        .send_string(0, CACHED, set(2, LASTING_TTL_MS))
        .passes_with("evictions for a conflict");
}

#[test]
fn successive_sets_of_a_cache_entry_at_two_nodes_keep_it() {
    Script::new(3)
        .send_string(2, CACHED, set(1, LASTING_TTL_MS))
        .wait(500)
        .send_string(0, CACHED, set(2, LASTING_TTL_MS))
        .passes_with("strings in final reads");
}

#[test]
fn a_lasting_put_that_a_string_has_outvoted_leaves_no_tombstone() {
    let import = StringCommand::Import(Text::Short(1), Expire::Never);
    Script::new(3)
        .inject([Fault::CutOff(vec![2])])
        .send_string(2, LOGIN, import)
        .send_string(0, LOGIN, set(2, LASTING_TTL_MS))
        .passes_with("strings in final reads");
}

#[test]
fn the_oracle_excuses_a_missing_write_only_if_a_fault_took_it() {
    for (command, violation) in [
        (set(2, LASTING_TTL_MS), "overwritten string returned"),
        (StringCommand::Delete, "erased string returned"),
        (
            StringCommand::Touch(Expire::After(100)),
            "expired string shown",
        ),
    ] {
        let script = Script::new(3)
            .send_string(0, LOGIN, set(1, LASTING_TTL_MS))
            .inject([Fault::CutOff(vec![2])])
            .wait(6_000)
            .send_string(2, LOGIN, command);
        let excused = script.clone().inject([Fault::Crash(2)]);
        excused.passes_with("strings in final reads");
        let unexcused = script.inject([Fault::Unexcused(Fault::Crash(2).into())]);
        unexcused.fails_with(violation);
    }
}

#[test]
fn the_oracle_excuses_the_end_of_an_incarnation_that_was_collected_without_a_forgotten_node() {
    let script = Script::new(3)
        .send_string(0, LOGIN, set(1, 5_000))
        .inject([Fault::CutOff(vec![2])])
        .wait(4_000)
        .send_string(2, LOGIN, set(2, LASTING_TTL_MS));
    script
        .clone()
        .wait(15_000)
        .passes_with("strings in final reads");
    let forgotten = script.clone().inject([Fault::Forget(0, 2)]).wait(15_000);
    forgotten.passes_with("string states excused by a merge");
    let unexcused = script.inject([Fault::Unexcused(Fault::Crash(2).into())]);
    unexcused.fails_with("string lost");
}

#[test]
fn the_last_save_of_an_imported_string_wins_at_a_node_that_is_cut_off() {
    let save = |number| set(number, LASTING_TTL_MS);
    let import = StringCommand::Import(Text::Short(1), Expire::After(LASTING_TTL_MS));
    Script::new(3)
        .send_string(0, LOGIN, import)
        .send_string(0, LOGIN, save(2))
        .wait(2_000)
        .inject([Fault::CutOff(vec![2])])
        .wait(500)
        .send_string(0, LOGIN, save(3))
        .wait(3_000)
        .send_string(2, LOGIN, save(4))
        .passes_with("saves over a version");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn strings_pass_with_accidents_and_clients_that_prefer_availability() {
        let plan = |seed| {
            Plan::with_lifecycle_faults(seed)
                .with_accidents()
                .with_available_clients()
        };
        assert_pass(1..4, plan, &["writes that returned"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn strings_pass_with_reshards_forgetting_and_eviction() {
        let plan = |seed| Plan::with_reshards_and_lifecycle_faults(seed).with_eviction();
        assert_pass(1..3, plan, &["reshards completed", "evictions"]);
    }
}
