//! Whether a replica continues the history of a watch's cursor.

use causet::core::Millis;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::Generation;
use causet::core::membership::cluster::ClusterState;
use causet::core::membership::liveness::Contact;
use causet::core::replica::{AdmitError, Replica, ReplicaCheckpoint, RequestScope};
use causet::core::sharding::map::ShardMap;
use causet::core::store::PageLimits;
use causet::core::watch::{Cursor, FeedProgress, ResetReason, SentWrites};

use crate::harness::Node;
use crate::harness::scripted::{key, run};
use crate::replicas::SOURCE_PATIENCE_MS;
use crate::testing::{CONFIG, connect, member, wall};

/// Returns two replicas that have run until their GC horizons advance, and the time.
fn pair() -> ([Node; 2], Millis) {
    let mut nodes = [Node::empty(1, &[2]), Node::empty(2, &[1])];
    let now = run(&mut nodes, 20);
    (nodes, now)
}

impl Node {
    fn progress(&self, now: Millis) -> FeedProgress {
        self.replica.feed_progress(true, wall(now), now)
    }

    /// Returns the cursor of a watch that has received everything from this node.
    fn cursor(&self, now: Millis) -> Cursor {
        let progress = self.progress(now);
        assert!(progress.horizon > Timestamp::ZERO);
        Cursor {
            since: progress.horizon,
            sent: SentWrites::default(),
            witnesses: vec![progress.witnesses],
        }
    }

    fn check(&self, cursor: &Cursor) -> Result<Option<ResetReason>, AdmitError> {
        let admission = self
            .replica
            .admit(RequestScope::All, &cursor.dependencies())?;
        Ok(self.replica.check_cursor(cursor, &admission))
    }

    /// Returns member `n` after a restart at `now`, from a checkpoint or empty.
    fn restarted(n: u16, checkpoint: Option<&ReplicaCheckpoint>, now: Millis) -> Self {
        let generation = Generation::new(10_000 + now, n.into());
        let view = [member(3 - n)];
        let cluster = ClusterState::new(member(n), generation, &view, ShardMap::unsharded());
        let mut node = Self::new(Replica::new(
            member(n),
            generation,
            cluster.into(),
            CONFIG,
            0,
        ));
        if let Some(checkpoint) = checkpoint {
            node.restart(checkpoint, generation);
        }
        node
    }
}

#[test]
fn a_cursor_resumes_at_every_replica_after_one_of_them_has_restarted_empty() {
    let ([first, second], now) = pair();
    let cursor = first.cursor(now);
    let mut nodes = [Node::restarted(1, None, now), second];
    let [restarted, second] = &mut nodes;
    restarted.repair_from(second, now);
    run(&mut nodes, now);
    assert_eq!(nodes.map(|node| node.check(&cursor)), [Ok(None), Ok(None)]);
}

#[test]
fn a_cursor_survives_a_restart_of_all_replicas_but_not_a_restore_of_older_checkpoints() {
    let (mut nodes, early) = pair();
    let old = nodes.each_ref().map(|node| node.checkpoint(early));
    let now = run(&mut nodes, early);
    let cursor = nodes[0].cursor(now);
    let latest = nodes.map(|node| node.checkpoint(now));
    for (checkpoints, expected) in [(latest, None), (old, Some(ResetReason::OtherHistory))] {
        let restart = |n: u16| Node::restarted(n, Some(&checkpoints[usize::from(n) - 1]), now);
        let mut nodes = [1, 2].map(restart);
        run(&mut nodes, now);
        for node in &nodes {
            assert_eq!(node.check(&cursor), Ok(expected));
        }
    }
}

#[test]
fn a_cursor_is_reset_if_its_witnesses_ended_during_a_copy() {
    let ([_, mut source], early) = pair();
    source.put("a", early);
    source.put("b", early);
    let cursor = source.cursor(early);
    let mut node = Node::restarted(1, None, early);
    node.receive_heartbeat(&mut source, early);
    node.request_repair(&mut source, PageLimits { bytes: 1 }, early);
    assert_eq!(node.keys().len(), 1);
    node.forget(2, true);
    let now = early + SOURCE_PATIENCE_MS;
    assert_eq!(node.repair_at_tick(now), None);
    node.tick(now);
    assert_eq!(node.check(&cursor), Ok(Some(ResetReason::OtherHistory)));
}

#[test]
fn a_cursor_of_another_cluster_is_reset() {
    let (nodes, now) = pair();
    let mut others = [Node::empty(3, &[4]), Node::empty(4, &[3])];
    run(&mut others, 20);
    let rejection = others[0].check(&nodes[0].cursor(now));
    assert_eq!(rejection, Ok(Some(ResetReason::OtherHistory)));
}

#[test]
fn a_cursor_from_before_the_slots_started_empty_is_reset() {
    let (nodes, now) = pair();
    let cursor = Cursor {
        since: Timestamp::from_ms(1),
        ..nodes[0].cursor(now)
    };
    assert_eq!(nodes[0].check(&cursor), Ok(Some(ResetReason::Lost)));
}

#[test]
fn a_cursor_that_names_a_missing_write_waits_and_is_reset_once_the_write_is_lost() {
    let ([mut first, second], now) = pair();
    let mut cursor = first.cursor(now);
    let written = first.put("k", now);
    (cursor.sent.writes.clock).raise(written.writer, written.timestamp);
    assert!(matches!(second.check(&cursor), Err(AdmitError::Unmet(_))));
    let mut nodes = [Node::restarted(1, None, now), second];
    let [restarted, second] = &mut nodes;
    restarted.repair_from(second, now);
    run(&mut nodes, now);
    assert_eq!(nodes[1].check(&cursor), Ok(Some(ResetReason::Lost)));
}

#[test]
fn a_bootstrap_copies_the_recent_deletes() {
    let (mut nodes, now) = pair();
    let cursor = nodes[0].cursor(now);
    nodes[0].delete("k", now);
    let now = run(&mut nodes, now);
    assert_eq!(nodes[1].store.summary().tombstones, 0);
    (nodes[1].store.recent_deletes_mut()).mark_incomplete_upto(cursor.since);
    let mut restarted = Node::restarted(1, None, now);
    restarted.repair_from(&mut nodes[1], now);
    let deletes = restarted.store.recent_deletes();
    assert_eq!(deletes.complete_after(), cursor.since);
    assert_eq!(
        deletes.after(cursor.since).unwrap().collect::<Vec<_>>(),
        [&key("k")]
    );
}

#[test]
fn a_pending_merge_holds_back_the_horizon_and_heartbeats_spread_its_mark() {
    let ([mut first, mut second], now) = pair();
    // The second node does not join a merge that its stable watermark has passed.
    let mark = second.replica.stable().highest();
    first.amend(now, |it| it.merge_marks.latest = mark);
    second.receive_heartbeat(&mut first, now);
    assert_eq!(first.progress(now).horizon, Timestamp::ZERO);
    assert_eq!(second.progress(now).merge_mark, mark);
    assert_eq!(second.replica.pending_merge(), None);
}

#[test]
fn an_owner_is_unreachable_unless_its_link_is_steady_and_its_heartbeat_recent() {
    let ([mut first, mut second], now) = pair();
    first.receive_heartbeat(&mut second, now);
    for (contact, later_ms, expected) in [
        (Contact::Steady, 0, 0),
        (Contact::Steady, 100, 1),
        (Contact::Settling, 0, 1),
        (Contact::Absent, 0, 1),
    ] {
        connect(&mut first.replica, 2, contact, 1);
        assert_eq!(first.progress(now + later_ms).unreachable, expected);
    }
}
