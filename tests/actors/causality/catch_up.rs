//! The status behind `GET /ready?caught-up`, and the health of a home.

use causet::core::membership::liveness::Contact;
use causet::core::replica::CatchUpStatus;
use causet::messages::causality::{ReadCatchUp, ReadHealth};

use super::fixtures::{address, generation, id, member, write};
use super::harness::Harness;
use super::short_wait::report_link;
use crate::support::{in_virtual_time, pass};

async fn status(node: &Harness) -> CatchUpStatus {
    node.actor.ask(|reply| ReadCatchUp { reply }).await
}

#[test]
fn a_node_has_caught_up_once_it_has_the_writes_of_its_peers() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        for peer in [2, 3] {
            report_link(&node, peer, Contact::Steady, 0).await;
        }
        node.hear(2, &[id(2, 1)]).await;
        node.hear(3, &[]).await;
        pass(1_000).await;
        let awaiting = CatchUpStatus::Awaiting([member(2)].into());
        assert_eq!(status(&node).await, awaiting);

        node.push(write(id(2, 1), &[])).await;
        pass(1_000).await;
        // The node was not asked in time, and must have noticed by itself.
        report_link(&node, 2, Contact::Absent, 0).await;
        assert_eq!(status(&node).await, CatchUpStatus::CaughtUp);
    });
}

#[test]
fn the_health_shows_the_steady_links_and_the_open_dials() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let health = async || node.actor.ask(|reply| ReadHealth { reply }).await;
        report_link(&node, 2, Contact::Settling, 0).await;
        report_link(&node, 3, Contact::Pending, 0).await;
        let before = health().await;
        assert!(before.is_serving && before.steady.is_empty());
        assert_eq!(before.generation, generation(1));
        assert_eq!(before.dialling, [address(3)].into());

        report_link(&node, 2, Contact::Steady, 0).await;
        report_link(&node, 3, Contact::Absent, 0).await;
        let written = node.put(&[]).await.id().timestamp;
        let after = health().await;
        assert_eq!(after.steady, [address(2)].into());
        assert!(after.dialling.is_empty());
        assert!((written..after.clock_limit).contains(&after.clock));
    });
}
