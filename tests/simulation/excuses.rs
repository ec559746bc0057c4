//! Tests of the simulator's judge. Each anomaly passes where a fault has earned its excuse, and
//! fails elsewhere. A fault that the judge is not told about stands in for a bug.

use causet_simulator::plan::Edit::Increment;
use causet_simulator::plan::Fault::{
    ClockJump, Crash, CutOff, Disk, Forget, PowerCut, Reconnect, ReplaceDisk, Reshard, Restore,
    SlowCopies, Snapshot, Start, Unmount,
};
use causet_simulator::plan::{
    Action, DiskState, Durability, Edit, Fault, MetadataSource, PatchAction,
};

use crate::script::{Script, keys_of};

const DESTROYED: &str = "writes whose last copy was destroyed";
const UNDONE: &str = "writes that a returning write may have undone";
/// The time in which a cluster that waits for no absent member collects a tombstone.
const COLLECTION_MS: u64 = 9_000;

fn bug(fault: Fault) -> Fault {
    Fault::Unexcused(Box::new(fault))
}

/// Cuts off node 0, which then writes key 0.
fn lone_write(script: Script) -> Script {
    script.inject([CutOff(vec![0])]).wait(2_000).put(0, [0])
}

fn delete_elsewhere(script: Script) -> Script {
    (script.put(1, [0]).send(Action::Delete, 1, 0)).wait(COLLECTION_MS)
}

#[test]
fn a_write_may_be_lost_only_with_its_own_last_copy() {
    let script = lone_write(Script::new(3));
    script.clone().inject([Crash(0)]).passes_with(DESTROYED);
    script
        .inject([Crash(1), bug(Crash(0)), Crash(2)])
        .fails_with("lost write");
}

#[test]
fn an_unanswered_request_does_not_explain_an_absent_key() {
    lone_write(Script::new(3))
        .inject([Fault::Pause(1, 500)])
        .send(Action::Delete, 1, 0)
        .put_expiring(1, 0, 100)
        .inject([Crash(1), bug(Crash(0))])
        .fails_with("lost write");
}

#[test]
fn an_unanswered_write_must_survive_like_any_other() {
    let script = lone_write(
        Script::new(3)
            .disks(Durability::Always)
            .inject([Disk(0, DiskState::Hung)]),
    );
    script
        .clone()
        .inject([Crash(0)])
        .passes_with("unanswered writes");
    script
        .inject([bug(ReplaceDisk(0))])
        .fails_with("lost write");
}

#[test]
fn one_loss_does_not_excuse_the_report_of_another() {
    lone_write(Script::new(3))
        .inject([CutOff(vec![1])])
        .put(1, [1])
        .inject([Crash(0), bug(Crash(1))])
        .fails_with("false loss report");
}

#[test]
fn a_restore_excuses_only_the_writes_of_the_discarded_disk() {
    let script = Script::new(3)
        .disks(Durability::Always)
        .inject([Snapshot(0), Snapshot(1)]);
    lone_write(script.clone())
        .inject([Restore(0)])
        .passes_with(DESTROYED);
    lone_write(script.inject([Disk(0, DiskState::Lying)]))
        .inject([Restore(1), PowerCut(0)])
        .fails_with("durable write lost");
}

#[test]
fn a_power_cut_excuses_only_the_writes_that_it_took() {
    let script = lone_write(
        Script::new(3)
            .disks(Durability::Interval)
            .inject([Disk(0, DiskState::Lying)]),
    );
    script.clone().inject([PowerCut(0)]).passes_with(DESTROYED);
    script
        .inject([PowerCut(1), Crash(0)])
        .fails_with("durable write lost");
}

/// Like [`lone_write`], but the judge takes node 0 for away, while the others keep no tombstones.
fn away_without_protection() -> Script {
    let mut script = lone_write(Script::new(3));
    script.plan.cluster.forget_after_ms = Some(600_000);
    script.inject([bug(Forget(1, 0))])
}

#[test]
fn a_member_may_undo_a_delete_if_an_operator_forgot_it_but_not_if_it_was_away() {
    delete_elsewhere(lone_write(Script::new(3)).inject([Forget(1, 0)])).passes_with(UNDONE);
    delete_elsewhere(away_without_protection()).fails_with("lost write");
}

#[test]
fn only_a_write_that_was_out_of_reach_may_undo_an_expiry() {
    let expire = |script: Script| script.put_expiring(1, 0, 100).wait(COLLECTION_MS);
    expire(away_without_protection()).passes_with(UNDONE);
    expire(lone_write(Script::new(3)).inject([bug(Forget(1, 0))])).fails_with("lost write");
}

#[test]
fn a_member_that_was_away_may_undo_a_delete_only_beyond_the_budget() {
    let delete = |mut script: Script, keys: u32| {
        script.plan.cluster.tombstones_max = Some(10);
        let delete = |script: Script, key| script.put(1, [key]).send(Action::Delete, 1, key);
        (0..keys).fold(script, delete).wait(3 * COLLECTION_MS)
    };
    delete(lone_write(Script::new(3)), 20).passes_with(UNDONE);
    delete(away_without_protection(), 2).fails_with("lost write");
}

#[test]
fn only_a_disk_that_was_offline_may_undo_a_delete() {
    let script = |unmount| {
        let script = lone_write(Script::new(3).disks(Durability::Always));
        let script = delete_elsewhere(
            script
                .inject([unmount, Reconnect(vec![0]), Start(0)])
                .wait(3_000),
        );
        script.inject([bug(Fault::Remount(0))])
    };
    script(Unmount(0)).passes_with(UNDONE);
    script(bug(Unmount(0))).fails_with("lost write");
}

#[test]
fn only_a_restart_with_the_clock_set_back_excuses_a_backdated_write() {
    let script = |jump| {
        let faults = [ClockJump(1, -1), CutOff(vec![0]), Crash(0), jump, Start(0)];
        delete_elsewhere(Script::new(3))
            .inject(faults)
            .wait(4_000)
            .put(0, [0])
    };
    script(ClockJump(0, -20_000)).passes_with(UNDONE);
    script(bug(ClockJump(0, -20_000))).fails_with("lost write");
}

#[test]
fn a_reader_or_a_list_may_miss_only_a_write_that_is_out_of_reach() {
    for read in [Action::Get, Action::List] {
        let script = |forget| {
            let script = lone_write(Script::new(3))
                .inject([forget])
                .wait(COLLECTION_MS);
            script
                .send(read, 1, 0)
                .amend(|it| it.metadata = MetadataSource::Own)
        };
        script(Forget(1, 0)).passes_with("answers_with_lost_writes");
        script(bug(Forget(1, 0))).fails_with("WriteCOInitRead");
    }
}

#[test]
fn handoff_copies_may_vanish_only_within_five_seconds_of_the_new_owners_crash() {
    // Nodes 4 and 5 form the new shard. The old owners keep their copies while node 5 is down.
    let script = |delay_ms| {
        Script::new(6)
            .shards(2)
            .put(0, keys_of(2, 3).take(20))
            .inject([SlowCopies(4_000), Reshard(0, 3)])
            .wait(1_000)
            .inject([Crash(5)])
            .wait(10_000)
            .inject([Crash(4)])
            .wait(delay_ms)
            .inject((0..4).map(Crash).map(bug))
    };
    script(4_000).passes_with("stranded writes");
    script(6_000).fails_with("lost write");
}

#[test]
fn only_the_crash_that_cuts_a_repair_short_excuses_a_report_of_surviving_writes() {
    let script = |crash| {
        lone_write(Script::new(2))
            .put(0, 1..40)
            .inject([SlowCopies(2_000), Reconnect(vec![0])])
            .wait(8_000)
            .inject([crash, Start(0)])
            .wait(20_000)
            .inject([Crash(0)])
    };
    script(Crash(0)).passes_with("surviving writes reported as lost");
    script(bug(Crash(0))).fails_with("false loss report");
}

#[test]
fn digests_may_differ_only_if_most_clocks_were_set_back_past_an_expiry() {
    let script = |known_ms: i64| {
        let jumps = |by_ms| [ClockJump(0, by_ms), ClockJump(1, by_ms)];
        Script::new(3)
            .put_expiring(0, 0, 150_000)
            .inject([CutOff(vec![2])])
            .wait(3_000)
            .inject(jumps(known_ms))
            .inject(jumps(200_000 - known_ms).map(bug))
            .wait(3_000)
            .inject(jumps(known_ms - 200_000).map(bug))
            .inject(jumps(-known_ms))
            .inject([Reconnect(vec![2])])
    };
    script(200_000).passes_with("digest_mismatches");
    script(100_000).fails_with("digests differed");
}

#[test]
fn a_refusal_for_lack_of_room_needs_a_full_disk_or_a_full_store() {
    let script = |fill| {
        Script::new(2)
            .disks(Durability::Always)
            .inject([fill])
            .put(0, 0..9)
            .inject([Disk(0, DiskState::Healthy)])
    };
    script(Disk(0, DiskState::Full)).passes_with("refusals for lack of room");
    script(bug(Disk(0, DiskState::Full))).fails_with("refused despite room");
    let mut script = Script::new(2);
    script.plan.cluster.outages.store_max_bytes = Some(4_000);
    let put = |script: Script, key| script.put_expiring(0, key, 1_000);
    (0..9)
        .fold(script, put)
        .passes_with("refusals for lack of room");
}

#[test]
fn expired_values_may_fill_only_a_node_that_started_without_a_majority() {
    let script = |crash| {
        let mut script = Script::new(3).disks(Durability::Always);
        script.plan.cluster.outages.store_max_bytes = Some(4_000);
        let put = |script: Script, key| script.put_expiring(0, key, 30_000);
        (0..9)
            .fold(script, put)
            .wait(2_000)
            .inject([CutOff(vec![0]), crash])
            .wait(45_000)
            .inject([Start(0)])
            .wait(4_000)
            .put(0, [9])
    };
    script(Crash(0)).passes_with("refusals for lack of room");
    script(bug(Crash(0))).fails_with("refused despite room");
}

#[test]
fn the_status_may_omit_only_a_member_that_an_operator_forgot() {
    let script = |forget| {
        let script = Script::new(3)
            .inject([Crash(0), forget])
            .wait(COLLECTION_MS);
        script.inject([Fault::CheckStatus(1)]).wait(3_000)
    };
    script(Forget(1, 0)).passes_with("status well");
    script(bug(Forget(1, 0))).fails_with("falsely well");
}

#[test]
fn an_operator_who_waits_for_the_checks_loses_nothing_to_an_interrupted_copy() {
    Script::new(2)
        .disks(Durability::Always)
        .put(0, 0..30)
        .inject([
            SlowCopies(4_000),
            ReplaceDisk(0),
            Fault::ReplaceDiskWhenWell(1),
        ])
        .wait(2_000)
        .inject([CutOff(vec![0])])
        .wait(35_000)
        .inject([Reconnect(vec![0])])
        .wait(20_000)
        .passes_with("disks replaced after the checks");
}

/// Cuts off node 0, which then edits key 0 of the patch clients.
fn lone_edit(script: Script, edit: Edit) -> Script {
    (script.inject([CutOff(vec![0])]).wait(2_000)).edit(0, edit)
}

fn member(is_added: bool) -> Edit {
    Edit::Members(vec![("a".to_owned(), is_added)])
}

#[test]
fn a_patch_may_be_lost_only_with_its_own_last_copy() {
    for edit in [Increment(0), member(true)] {
        let script = lone_edit(Script::new(3), edit);
        script.clone().inject([Crash(0)]).passes_with(DESTROYED);
        script
            .inject([Crash(1), bug(Crash(0)), Crash(2)])
            .fails_with("part lost");
    }
}

#[test]
fn a_reader_may_miss_only_a_patch_that_is_out_of_reach() {
    let script = |forget| {
        lone_edit(Script::new(3), Increment(0))
            .inject([forget])
            .wait(COLLECTION_MS)
            .send_patch(1, PatchAction::Get(0), MetadataSource::Own)
    };
    script(Forget(1, 0)).passes_with("answers_with_lost_writes");
    script(bug(Forget(1, 0))).fails_with("part lost");
}

#[test]
fn a_reset_may_erase_a_later_increment_only_with_an_earlier_total() {
    let counted = || Script::new(3).edit(0, Increment(0));
    let reset = |script: Script| script.inject([CutOff(vec![0])]).edit(1, Edit::Delete);
    let lose = |script: Script| script.inject([bug(Crash(0))]).fails_with("part lost");
    reset(counted())
        .edit(0, Increment(1))
        .passes_with("increments erased by a concurrent reset");
    // The increment has an ID, begins a total, or is made by a replica that has the reset.
    lose(reset(counted()).edit(0, Edit::IncrementOnce(1)));
    lose(reset(Script::new(3).edit(1, Increment(0))).edit(0, Increment(1)));
    lose(lone_edit(counted().edit(1, Edit::Delete), Increment(1)));
}

#[test]
fn a_part_may_expire_only_at_the_deadline_of_its_key() {
    let expiring = || Script::new(3).edit_expiring(0, Increment(0), 5_000);
    expiring()
        .edit(0, Increment(1))
        .passes_with("parts expired");
    expiring()
        .inject((0..3).map(|node| bug(ClockJump(node, 6_000))))
        .send_patch(0, PatchAction::Get(0), MetadataSource::Own)
        .fails_with("part lost");
    Script::new(3)
        .edit(0, Increment(0))
        .inject([CutOff(vec![0])])
        .edit_expiring(0, Increment(1), 100)
        .inject([bug(Crash(0))])
        .fails_with("part lost");
}

#[test]
fn a_counter_may_hide_a_set_but_a_set_no_counter() {
    let script = |lone, other| lone_edit(Script::new(3), lone).edit(1, other);
    script(member(true), Increment(0)).passes_with("parts hidden by another type");
    script(Increment(0), member(true))
        .inject([bug(Crash(0))])
        .fails_with("part lost");
}

#[test]
fn a_removed_member_may_return_with_a_forgotten_node_but_not_with_one_that_was_away() {
    let script = |forget| {
        let mut script = lone_edit(Script::new(3), member(true));
        script.plan.cluster.forget_after_ms = Some(600_000);
        (script.inject([forget]).edit(1, member(false))).wait(COLLECTION_MS)
    };
    script(Forget(1, 0)).passes_with("parts that returned by a merge");
    script(bug(Forget(1, 0))).fails_with("part returned");
}
