//! The writes for which a home's replies wait (protocol §27).

use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::WriteId;
use causet::messages::causality::{AwaitWrites, ReadLatestWrites};
use tokio::sync::oneshot;

use super::fixtures::{address, clock, deps, id, only, write};
use super::harness::Harness;
use crate::support::{answered, in_virtual_time, pass};

/// Asks the actor to signal once it has `writes`, which node 2 holds.
async fn await_writes(node: &Harness, writes: &[WriteId]) -> oneshot::Receiver<()> {
    let applied = node.actor.request(|reply| AwaitWrites {
        writes: deps(writes),
        holders: [address(2)].into(),
        reply,
    });
    pass(1).await;
    applied
}

#[test]
fn awaited_writes_are_confirmed_once_all_of_them_are_applied() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let mut applied = await_writes(&node, &[id(2, 1), id(3, 2)]).await;
        node.push(write(id(2, 1), &[])).await;
        assert_eq!(answered(&mut applied), None);
        node.push(write(id(3, 2), &[])).await;
        assert_eq!(answered(&mut applied), Some(()));
        let mut again = await_writes(&node, &[id(2, 1)]).await;
        assert_eq!(answered(&mut again), Some(()));
    });
}

#[test]
fn the_causes_of_an_awaited_write_are_fetched_from_its_holder_at_once() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.hear(2, &[]).await;
        let writes = vec![write(id(3, 1), &[]), write(id(2, 2), &[id(3, 1)])];
        node.push_after(Timestamp::ZERO, writes[1..].to_vec()).await;
        pass(50).await;
        assert!(node.fetches().is_empty());

        let mut applied = await_writes(&node, &[id(2, 2)]).await;
        pass(50).await;
        let fetch = only(node.fetches());
        assert_eq!(fetch.peer, address(2));
        assert_eq!(answered(&mut applied), None);
        let page = node.page(2, &[id(2, 2), id(3, 1)], writes);
        node.answer_repair(&fetch, page).await;
        assert_eq!(answered(&mut applied), Some(()));
    });
}

#[test]
fn an_awaited_write_that_a_push_can_bring_is_not_fetched() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.hear(2, &[]).await;
        let _applied = await_writes(&node, &[id(2, 1)]).await;
        pass(100).await;
        assert!(node.fetches().is_empty());
    });
}

#[test]
fn the_latest_writes_are_those_that_were_applied() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let own = node.put(&[]).await.id();
        node.push(write(id(2, 1), &[])).await;
        node.push(write(id(3, 3), &[id(2, 2)])).await;
        let latest = node.actor.ask(|reply| ReadLatestWrites { reply }).await;
        assert_eq!(latest, clock(&[own, id(2, 1)]));
    });
}
