//! The link's part in a rise of the level.

use causet::core::membership::liveness::Contact;
use causet::core::wire::link::{Hello, VersionRange};
use causet::core::wire::{Heartbeat, Level};
use causet::messages::peers::HeartbeatTick;

use super::Fixture;
use crate::builders::identity;
use crate::fake_link::{announcement, heartbeat, hello};
use crate::support::{in_virtual_time, pass};

fn raised(node: u8) -> Heartbeat {
    Heartbeat {
        level: Level::Mergeable,
        ..heartbeat(identity(node), 7)
    }
}

async fn raise_level(link: &Fixture) {
    pass(300).await;
    let announcement = announcement(&raised(1));
    link.actor.tell(HeartbeatTick { announcement });
    pass(1).await;
}

#[test]
fn a_link_in_a_new_version_outlasts_the_rise_and_carries_the_level() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        raise_level(&link).await;
        link.remote().send_heartbeat(&raised(2)).await;
        pass(1).await;
        assert_eq!(link.contacts().last(), Some(&Contact::Steady));
        let received = link.heartbeats.take().pop().unwrap();
        assert_eq!(received.heartbeat.level, Level::Mergeable);
    });
}

#[test]
fn after_the_rise_a_node_of_the_previous_release_is_incompatible() {
    in_virtual_time(async {
        let mut link = Fixture::dialling().await;
        let old = Hello {
            versions: VersionRange::OLDEST,
            ..hello(identity(2))
        };
        link.answer_dial_with(old.clone()).await;
        raise_level(&link).await;
        let mut remote = link.transport.accept_dial();
        assert_eq!(remote.read_hello().await.versions.oldest, 8);
        remote.send_bytes(&old.encode()).await;
        pass(1).await;
        assert_eq!(link.contacts().last(), Some(&Contact::Incompatible));
    });
}
