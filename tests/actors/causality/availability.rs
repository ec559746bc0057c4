//! The dependencies that a request with `Prefer: available` skips.

use std::sync::Arc;

use causet::core::id::writer::WriteId;
use causet::core::metadata::waiver::{Waiver, WriterCaps};
use causet::core::write::Dependencies;
use causet::messages::causality::{ReadBacklog, ReadWaiver};

use super::fixtures::{id, member, write};
use super::harness::Harness;
use crate::support::{in_virtual_time, pass};

fn deps(writes: &[WriteId]) -> Dependencies {
    Dependencies {
        clock: writes.iter().map(|it| (it.writer, it.timestamp)).collect(),
        ..Dependencies::default()
    }
}

async fn waiver(node: &Harness, writes: &[WriteId]) -> Waiver {
    let deps = Arc::new(deps(writes));
    node.actor.ask(|reply| ReadWaiver { deps, reply }).await
}

async fn backlog_caps(node: &Harness, outsiders: &[u8]) -> WriterCaps {
    let outsiders = outsiders.iter().copied().map(member).collect();
    let backlog = node.actor.ask(|reply| ReadBacklog { outsiders, reply });
    backlog.await.caps
}

#[test]
fn only_writes_of_a_member_that_is_down_are_waived_down_to_what_an_owner_has() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.push(write(id(3, 1), &[])).await;
        node.hear(3, &[id(3, 4)]).await;
        let sent = [id(2, 9), id(3, 5)];
        assert_eq!(waiver(&node, &sent).await, Waiver::default());

        node.set_down(&[3]).await;
        let lowered_to = |available| Waiver {
            missing: deps(&[id(3, 5)]),
            available: deps(&[available]),
        };
        assert_eq!(waiver(&node, &sent).await, lowered_to(id(3, 1)));
        node.hear(2, &[id(3, 2)]).await;
        assert_eq!(waiver(&node, &sent).await, lowered_to(id(3, 2)));
        assert_eq!(waiver(&node, &[id(3, 2)]).await, Waiver::default());
    });
}

#[test]
fn a_writer_is_capped_once_every_owner_has_lacked_some_write_for_long() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let caps = async || backlog_caps(&node, &[]).await;
        node.push(write(id(3, 1), &[])).await;
        assert!(caps().await.is_empty());
        let [near, far] = [id(2, 90_000), id(3, 90_000)];
        for _ in 0..12 {
            pass(250).await;
            node.hear(2, &[near]).await;
            node.hear(3, &[far]).await;
        }
        assert_eq!(caps().await[&far.writer], id(3, 1).timestamp);
    });
}

#[test]
fn a_node_that_the_others_have_passed_is_capped_at_once_unless_its_site_has_a_stand_in() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let missed = id(2, 90_000);
        pass(10_000).await;
        let mut report = node.report(2, &[missed]);
        report.range_states[0].gc_horizon = report.watermark.clone();
        node.receive(&node.heartbeat(2, report)).await;
        assert!(backlog_caps(&node, &[3]).await.is_empty());
        assert!(backlog_caps(&node, &[2, 3]).await[&missed.writer] < missed.timestamp);
    });
}
