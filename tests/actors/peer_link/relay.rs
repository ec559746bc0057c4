//! The frames of the Redis port.

use causet::core::wire::link::Frame;
use causet::core::wire::relay::RelayFrame;

use super::Fixture;
use crate::builders::identity;
use crate::support::in_virtual_time;

#[test]
fn each_connection_has_its_own_channels_which_work_while_the_link_settles() {
    in_virtual_time(async {
        let mut link = Fixture::healed_after(2_000).await;
        let former = link.relays.try_recv().unwrap();
        assert!(former.outgoing.is_closed() && former.incoming.is_closed());

        let mut present = link.relays.try_recv().unwrap();
        link.remote().take_frames();
        present.outgoing.try_send(RelayFrame::Busy(1)).unwrap();
        link.send(Frame::Relay(RelayFrame::Busy(2))).await;
        assert_eq!(
            link.remote().take_frames(),
            [Frame::Relay(RelayFrame::Busy(1))]
        );
        assert_eq!(present.incoming.try_recv(), Ok(RelayFrame::Busy(2)));
    });
}

#[test]
fn a_node_without_a_site_ignores_the_frames() {
    in_virtual_time(async {
        let mut link = Fixture::dialling().await;
        link.relays.close();
        link.answer_dial(identity(2)).await;
        link.send(Frame::Relay(RelayFrame::Busy(1))).await;
        link.remote().take_frames();
        assert!(!link.remote().is_closed());
    });
}
