//! Tests pushes and their acknowledgements, in both directions.

use std::sync::Arc;

use causet::core::membership::liveness::LivenessReport;
use causet::core::wire::detached::{DetachedWrite, SharedCompression};
use causet::core::wire::link::{Acknowledgement, Frame, PUSH_MAX_BYTES};
use causet::core::wire::{ArrivingWrites, PushRefusal, PushResponse, WriteBatch, WriteRequest};
use causet::core::write::{Content, Value, Write};
use causet::messages::peers::{ExpeditePushes, ReadLargeWrite, ShareReads};
use causet::transport::Call;

use super::{Fixture, PEER};
use crate::builders::{
    address, at, batch_from, identity, outgoing, push_all, push_write, times_of, write_by, writer,
};
use crate::support::{in_virtual_time, pass};

impl Fixture {
    async fn acknowledge(&mut self, pushes: usize, response: PushResponse) {
        let acknowledgement = Acknowledgement {
            pushes,
            writer: writer(1),
            response,
        };
        self.send(Frame::Acknowledgement(acknowledgement)).await;
    }

    fn push_count(&self, result: &str) -> u64 {
        self.metrics.pushes.with_label_values(&[PEER, result]).get()
    }

    /// Lets the peer announce a large write at 1 ms, and push a small one at 2 ms behind it.
    async fn receive_large_then_small(&mut self) -> ArrivingWrites {
        let announced = ArrivingWrites {
            first: large_write(2, 1).id(),
            previous_timestamp: at(0),
        };
        self.send(Frame::LargeWrite(announced)).await;
        let small = WriteBatch {
            previous_timestamp: at(1),
            writes: vec![write_by(2, "small", 2, Content::Tombstone)],
            ..batch_from(2)
        };
        self.send(Frame::Push(small)).await;
        announced
    }

    fn delivered_times(&self) -> Vec<u64> {
        let batches = self.batches.borrow();
        batches
            .iter()
            .flat_map(|it| times_of(&it.batch.writes))
            .collect()
    }

    fn take_delayed(&self) -> Vec<Option<ArrivingWrites>> {
        self.delayed.take().iter().map(|it| it.arriving).collect()
    }
}

fn large_write(node: u8, ms: u64) -> Write {
    let value = Value::new(&"1".repeat(PUSH_MAX_BYTES)).unwrap();
    write_by(node, "large", ms, Content::Value(value))
}

#[test]
fn writes_are_pushed_without_waiting_and_those_that_come_together_share_a_batch() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.push([1]).await;
        link.push(2..=5).await;
        assert_eq!(link.take_pushes(), [vec![1], vec![2, 3, 4], vec![5]]);
        assert_eq!(link.backlog(), 5);
    });
}

#[test]
fn a_write_that_closely_follows_another_is_held_until_the_next_millisecond() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        for ms in [1, 2] {
            link.actor.tell(push_write(ms, &[2]));
            // Lets the actor run without advancing the time.
            tokio::task::yield_now().await;
        }
        assert_eq!(link.take_pushes(), [[1]]);
        pass(2).await;
        assert_eq!(link.take_pushes(), [[2]]);
    });
}

#[test]
fn causality_learns_how_far_the_peer_has_acknowledged_the_writer() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.push(1..=4).await;
        link.acknowledge(2, PushResponse::Admitted(at(3))).await;
        let told = link.acknowledged.take().pop().unwrap();
        assert_eq!(
            (told.peer, told.writer, told.upto),
            (address(2), writer(1), at(3))
        );
        assert_eq!((link.backlog(), link.push_count("admitted")), (0, 2));
    });
}

#[test]
fn a_refused_push_is_counted_and_not_retried() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.push([1]).await;
        link.acknowledge(1, PushResponse::Refused(PushRefusal::Unsteady))
            .await;
        link.run(1_000).await;
        assert_eq!(link.take_pushes(), [[1]]);
        assert_eq!((link.backlog(), link.push_count("unsteady")), (0, 1));
        assert!(link.acknowledged.borrow().is_empty());
    });
}

#[test]
fn a_push_that_is_lost_with_its_connection_is_counted_and_not_retried() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.push([1]).await;
        link.remote = None;
        link.interrupt(250).await;
        link.push([2]).await;
        assert_eq!(link.take_pushes(), [[2]]);
        assert_eq!(link.push_count("failed"), 1);
    });
}

#[test]
fn writes_made_before_the_link_is_up_are_never_pushed() {
    in_virtual_time(async {
        let mut link = Fixture::dialling().await;
        link.push([1]).await;
        link.answer_dial(identity(2)).await;
        assert_eq!(link.take_pushes(), Vec::<Vec<u64>>::new());
    });
}

#[test]
fn an_overflowing_outbox_is_emptied_and_pushing_continues_with_later_writes() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.push(1..=6).await;
        link.push([7]).await;
        assert_eq!(link.take_pushes(), [[7]]);
        assert_eq!(
            link.metrics
                .outbox_overflows
                .with_label_values(&[PEER])
                .get(),
            1
        );
    });
}

#[test]
fn a_client_that_waits_for_copies_makes_the_link_ask_for_an_acknowledgement() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.push([1]).await;
        link.remote().take_frames();
        let recipients = Arc::new([address(2)].into());
        link.actor.tell(ExpeditePushes { recipients });
        pass(1).await;
        assert_eq!(link.remote().take_frames(), [Frame::AcknowledgementRequest]);
    });
}

#[test]
fn a_delivered_batch_is_acknowledged_after_its_response_and_with_a_heartbeat() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.send(Frame::Push(batch_from(2))).await;
        let delivered = link.batches.take().pop().unwrap();
        assert_eq!(delivered.batch, batch_from(2));
        delivered.reply.send(PushResponse::Admitted(at(1))).unwrap();
        pass(1).await;
        assert_eq!(link.take_acknowledgements(), []);
        link.tick().await;
        let acknowledgement = link.take_acknowledgements().pop().unwrap();
        assert_eq!(acknowledgement.response, PushResponse::Admitted(at(1)));

        link.send(Frame::Push(batch_from(2))).await;
        link.tick().await;
        assert_eq!(link.take_acknowledgements(), [], "not persisted yet");
    });
}

#[test]
fn a_large_write_is_announced_and_can_be_read_until_it_is_acknowledged() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        let write = large_write(1, 1);
        let mut push = outgoing(1);
        push.pushed.write = write.clone();
        link.actor.tell(push_all([push], &[2]));
        pass(1).await;
        let frames = link.remote().take_frames();
        assert!(matches!(frames[..], [Frame::LargeWrite(it)] if it.first == write.id()));
        let from = address(2);
        let id = write.id();
        let request = WriteRequest { from, id };
        let read = |reply| ReadLargeWrite { request, reply };
        assert_eq!(link.actor.ask(read).await.unwrap().write, write);
        link.acknowledge(1, PushResponse::Admitted(at(1))).await;
        assert_eq!(link.actor.ask(read).await, None);
    });
}

#[test]
fn an_announced_write_is_fetched_and_delivered_before_the_writes_behind_it() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        let announced = link.receive_large_then_small().await;
        link.run(1_000).await;
        assert_eq!(
            (link.delivered_times(), link.take_delayed()),
            (vec![], vec![Some(announced)])
        );
        let call = link.transport.take_call(Call::Write);
        let from = address(1);
        let id = announced.first;
        assert_eq!(call.decode::<WriteRequest>(), WriteRequest { from, id });
        call.respond(&Some(DetachedWrite::of(&large_write(2, 1), None)));
        pass(1).await;
        assert_eq!(
            (link.delivered_times(), link.take_delayed()),
            (vec![1, 2], vec![None])
        );
    });
}

#[test]
fn a_failed_fetch_lets_the_later_writes_pass_and_keeps_the_link() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.receive_large_then_small().await;
        link.transport.take_call(Call::Write).fail();
        pass(1).await;
        assert_eq!(
            (link.delivered_times(), link.take_delayed().pop()),
            (vec![2], Some(None))
        );
        assert!(!link.remote().is_closed());
    });
}

#[test]
fn the_end_of_the_connection_ends_the_fetch_and_the_delay() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.receive_large_then_small().await;
        link.remote = None;
        pass(1).await;
        assert_eq!(link.take_delayed().pop(), Some(None));
        assert!(link.transport.take_calls(Call::Write).is_empty());
    });
}

/// Returns the frames in which a peer gets a value of 9 kB and some reads.
async fn frames_for(zone: Option<&str>) -> Vec<Frame> {
    let mut link = Fixture::dialling().await;
    link.answer_dial(identity(2)).await;
    let zone = zone.map(|it| it.parse().unwrap());
    link.send(Frame::Liveness(Arc::new(LivenessReport {
        zone,
        ..LivenessReport::default()
    })))
    .await;
    link.remote().take_frames();
    let mut push = outgoing(1);
    push.pushed.write = write_by(
        1,
        "k",
        1,
        Content::Value(Value::new(&"1".repeat(9_000)).unwrap()),
    );
    push.compression = SharedCompression::for_write(&push.pushed.write);
    let push = push_all([push], &[2]);
    link.actor.tell(ShareReads {
        hashes: [7].into(),
        recipients: push.recipients.clone(),
    });
    link.actor.tell(push);
    pass(1).await;
    link.remote().take_frames()
}

#[test]
fn a_value_is_compressed_only_for_another_zone() {
    in_virtual_time(async {
        for (zone, expected) in [(None, None), (Some("west"), Some(9_000))] {
            let [Frame::Reads(_), Frame::DetachedPush(batch)] = &frames_for(zone).await[..] else {
                panic!("other frames for {zone:?}");
            };
            assert_eq!(batch.writes[0].values[0].inflated_length, expected);
        }
    });
}

#[test]
fn the_peers_reads_reach_the_store_unless_they_are_too_many() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        for count in [1_000, 1_001] {
            link.send(Frame::Reads((0..count).collect())).await;
        }
        assert!(
            link.reads
                .take()
                .iter()
                .map(|it| it.hashes.len())
                .eq([1_000])
        );
        assert!(link.remote().is_closed());
    });
}

#[test]
fn a_span_is_queued_whole_even_beyond_the_limit_on_writes() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        let mut span: Vec<_> = (1..=500).map(outgoing).collect();
        for push in &mut span[..499] {
            push.pushed.is_continued = true;
        }
        link.actor.tell(push_all(span, &[2]));
        pass(1).await;
        assert_eq!(link.take_pushes().concat().len(), 500);
    });
}
