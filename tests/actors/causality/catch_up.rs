//! The status behind `GET /ready?caught-up`.

use causet::core::membership::liveness::Contact;
use causet::core::replica::CatchUpStatus;
use causet::messages::causality::ReadCatchUp;

use super::fixtures::{id, member, write};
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
