//! Rare histories that random seeds have found, as scripted plans under the simulator's checks.

use causet_simulator::plan::Fault::{
    Add, ClockJump, Crash, CutOff, Forget, Reconnect, Reshard, Start,
};
use causet_simulator::plan::{Action, MetadataSource};

use crate::script::Script;

#[test]
fn the_judge_waits_for_watermarks_to_pass_a_parked_write_applied_after_the_last_fault() {
    Script::new(3)
        .put(1, [1])
        .inject([CutOff(vec![0])])
        .put(0, [0])
        .inject([Crash(0)])
        .send(Action::Delete, 1, 1)
        .amend(|it| (it.metadata, it.wait_s) = (MetadataSource::Own, Some(15)))
        .passes_with("writes after the last fault");
}

#[test]
fn writes_that_only_a_forgotten_node_has_are_noted_as_missing_in_time() {
    Script::new(3)
        .inject([CutOff(vec![0])])
        .put(0, [0])
        .inject([Forget(1, 0), Add(1, 0), Reconnect(vec![0])])
        .passes_with("writes out of reach: Forgotten");
}

#[test]
fn a_node_returns_to_all_views_even_if_a_later_generation_of_it_has_run() {
    // Only node 1 meets the later generation.
    Script::new(3)
        .inject([CutOff(vec![2]), Crash(0), ClockJump(0, 20_000), Start(0)])
        .wait(2_000)
        .inject([CutOff(vec![1]), Crash(0), Reconnect(vec![2])])
        .inject([ClockJump(0, -20_000), Start(0)])
        .wait(4_000)
        .put(0, [0])
        .passes_with("begun_anew");
}

#[test]
fn a_writer_becomes_stable_when_its_node_returns_to_the_same_shard_range() {
    let write = |script: Script| (0..4).fold(script, |script, node| script.put(node, 0..6));
    let reshard = |script, shards| write(script).inject([Reshard(0, shards)]).wait(3_000);
    write([1, 2].into_iter().fold(Script::new(4).shards(2), reshard))
        .passes_with("reshards completed");
}

#[test]
fn replicas_converge_after_a_node_with_a_fast_clock_has_forgotten_all_others() {
    Script::new(3)
        .put_expiring(0, 0, 160_000)
        .inject([CutOff(vec![0]), Forget(0, 1), Forget(0, 2)])
        .inject([ClockJump(0, 170_000)])
        .wait(4_000)
        .inject([ClockJump(0, -170_000)])
        .passes_with("tombstones_collected");
}

#[test]
fn the_judge_knows_that_a_forgotten_node_can_write_below_its_peers_watermarks() {
    // The node writes before it has heard the others' clocks again.
    Script::new(3)
        .inject([CutOff(vec![0]), Forget(1, 0), ClockJump(0, -70_000)])
        .put(1, [0])
        .send(Action::Delete, 1, 0)
        .wait(9_000)
        .inject([Add(1, 0)])
        .wait(2_000)
        .put(0, [0])
        .passes_with("backdated writes");
}
