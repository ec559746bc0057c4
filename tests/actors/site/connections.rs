//! The frames of a connection that do not pass through the actor's mailbox.

use bytes::Bytes;
use causet::core::wire::relay::{
    Chunk, Condition, CopyRequest, MessageKind, RelayFrame, ResponseOffer,
};
use causet::messages::lifecycle::Halt;
use causet::messages::relay_channel::RelayFailure;
use causet::messages::site::SiteEvent;

use super::rig::{RELAY_MAX_BYTES, Rig};
use crate::builders::{address, at, writer};
use crate::support::{in_virtual_time, pass};

#[test]
fn a_request_is_confirmed_once_the_replica_has_its_writes_unless_a_later_one_replaces_it() {
    in_virtual_time(async {
        let (rig, mut peer) = Rig::sender().await;
        let request = |number| {
            let mut request = CopyRequest {
                id: (1, number),
                holders: [address(2)].into(),
                ..CopyRequest::default()
            };
            request.writes.clock.raise(writer(2), at(number));
            request
        };
        let frames = [1, 2, 2].map(|it| RelayFrame::Confirm(request(it).into()));
        peer.send(frames).await;
        let [replaced, latest] = rig.awaited.take().try_into().unwrap();
        assert!(replaced.reply.is_closed());
        assert_eq!(latest.writes, request(2).writes);
        assert_eq!(latest.holders, request(2).holders);
        assert_eq!(peer.confirmed(), []);
        latest.reply.send(()).unwrap();
        pass(1).await;
        assert_eq!(peer.confirmed(), [(1, 2)]);
    });
}

#[test]
fn the_port_gets_whole_messages_in_order_and_an_oversized_request_is_declined() {
    in_virtual_time(async {
        let (mut rig, mut peer) = Rig::home().await;
        let chunks = |kind, id, bytes| {
            Chunk::split(id, vec![b'x'; bytes].into()).map(move |it| RelayFrame::Chunk(kind, it))
        };
        let request = |id, bytes| chunks(MessageKind::Request, id, bytes);
        let script = chunks(MessageKind::Script, 0, 6);
        peer.send(
            script
                .chain(request(1, RELAY_MAX_BYTES + 1))
                .chain(request(2, RELAY_MAX_BYTES)),
        )
        .await;
        assert_eq!(peer.next().await, RelayFrame::Busy(1));
        assert!(matches!(
            rig.events.try_recv(),
            Ok(SiteEvent::ScriptShared(_))
        ));
        let Ok(SiteEvent::CommandsRelayed(relayed)) = rig.events.try_recv() else {
            panic!("the port has got no commands");
        };
        assert_eq!(
            (relayed.id, relayed.message.bytes.len()),
            (2, RELAY_MAX_BYTES)
        );
    });
}

#[test]
fn the_end_of_a_replaced_connection_leaves_only_its_own_requests_unanswered() {
    in_virtual_time(async {
        let (mut rig, mut old) = Rig::sender().await;
        let relay = |rig: &Rig| {
            let channel = rig.view.get().channels[&address(2)].clone();
            actix_rt::spawn(async move {
                let response = channel.request(MessageKind::Request, "GET".into(), None);
                response.await.map(|it| it.bytes)
            })
        };
        let lost = relay(&rig);
        old.next().await;
        let mut new = rig.connect_to_home().await;
        drop(old);
        assert_eq!(lost.await.unwrap(), Err(RelayFailure::Unanswered));

        let echoed = relay(&rig);
        let RelayFrame::Chunk(MessageKind::Request, chunk) = new.next().await else {
            panic!("the request has not taken the new connection");
        };
        new.send([RelayFrame::Chunk(MessageKind::Response, chunk)])
            .await;
        assert_eq!(echoed.await.unwrap(), Ok(Bytes::from("GET")));
    });
}

#[test]
fn an_offered_response_is_accepted_and_a_kill_reaches_the_port() {
    in_virtual_time(async {
        let (mut rig, mut home) = Rig::sender().await;
        let channel = rig.view.get().channels[&address(2)].clone();
        let response = actix_rt::spawn(async move {
            let response = channel.request(MessageKind::Request, "RPOP".into(), None);
            response.await.map(|it| it.bytes.len())
        });
        let RelayFrame::Chunk(_, Chunk { id: request, .. }) = home.next().await else {
            panic!("the home has got no request");
        };
        let bytes = RELAY_MAX_BYTES;
        let offer = ResponseOffer {
            id: 7,
            request,
            bytes,
        };
        home.send([RelayFrame::Offer(offer)]).await;
        assert!(matches!(
            home.next().await,
            RelayFrame::Chunk(MessageKind::Response, Chunk { id: 7, .. })
        ));
        let chunks = Chunk::split(request, vec![b'x'; bytes].into());
        home.send(chunks.map(|it| RelayFrame::Chunk(MessageKind::Response, it)))
            .await;
        assert_eq!(response.await.unwrap(), Ok(bytes));

        home.send([RelayFrame::KillScripts]).await;
        let mut events = std::iter::from_fn(|| rig.events.try_recv().ok());
        assert!(events.any(|it| matches!(it, SiteEvent::ScriptsKilled)));
    });
}

#[test]
fn the_port_hears_of_a_planned_stop_and_the_actor_runs_until_it_is_halted() {
    in_virtual_time(async {
        let (mut rig, mut peer) = Rig::sender().await;
        peer.report(|it| it.condition = Condition::Stopping).await;
        drop(peer);
        pass(1).await;
        assert!(
            matches!(rig.events.try_recv(), Ok(SiteEvent::PeerStopped(it)) if it == address(2))
        );
        assert!(rig.view.get().channels.is_empty() && rig.site.is_running());
        rig.site.tell(Halt);
        pass(1).await;
        assert!(!rig.site.is_running());
    });
}
