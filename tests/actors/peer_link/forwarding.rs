//! Clients' requests on the link, in both directions.

use causet::core::wire::link::{ForwardFrame, RequestId};
use causet::messages::peers::{ForwardOnLink, SayGoodbye};
use tokio::sync::{mpsc, oneshot};

use super::*;
use crate::builders::link_request;
use crate::support::in_virtual_time;

fn request(id: RequestId) -> Frame {
    Frame::Forward(ForwardFrame::Request(id, link_request(0)))
}

fn response(id: RequestId, response: ForwardResponse) -> Frame {
    Frame::Forward(ForwardFrame::Response(id, Some(Box::new(response))))
}

impl Fixture {
    fn forward(&self, length: usize) -> oneshot::Receiver<Option<ForwardResponse>> {
        self.actor.request(|reply| ForwardOnLink {
            peer: address(2),
            request: link_request(length),
            reply,
        })
    }

    fn awaited(&self) -> i64 {
        self.metrics.link_requests.with_label_values(&[PEER]).get()
    }
}

#[test]
fn responses_reach_their_requests_in_any_order() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        let first = link.forward(0);
        let second = link.forward(0);
        pass(1).await;
        assert_eq!(link.remote().take_frames(), [request(1), request(2)]);
        assert_eq!((link.awaited(), link.metrics.link_forwards.get()), (2, 2));
        link.send(response(2, ForwardResponse::NotOwner)).await;
        link.send(response(1, ForwardResponse::NotServing)).await;
        assert_eq!(first.await, Ok(Some(ForwardResponse::NotServing)));
        assert_eq!(second.await, Ok(Some(ForwardResponse::NotOwner)));
        assert_eq!(link.awaited(), 0);
    });
}

#[test]
fn a_request_becomes_a_call_unless_the_link_to_a_member_is_steady() {
    in_virtual_time(async {
        let removed = Fixture::steady().await;
        removed.set_role(LinkRole::Removed).await;
        assert_eq!(removed.forward(0).await, Ok(None));
        assert_eq!(Fixture::dialling().await.forward(0).await, Ok(None));
        let settling = Fixture::healed_after(2_000).await;
        assert_eq!(settling.forward(0).await, Ok(None));
    });
}

#[test]
fn requests_become_calls_while_64_kib_wait_for_the_socket() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        let mut replies: Vec<_> = (0..6).map(|_| link.forward(15_000)).collect();
        pass(1).await;
        assert_eq!(replies.pop().unwrap().await, Ok(None));
        assert_eq!(link.awaited(), 5);
    });
}

#[test]
fn a_request_whose_client_has_left_is_not_sent() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        drop(link.forward(0));
        pass(1).await;
        assert_eq!(link.remote().take_frames(), []);
    });
}

#[test]
fn the_peers_requests_run_concurrently_and_each_gets_its_response() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.send(request(4)).await;
        link.send(request(5)).await;
        let mut executions = link.executions.take();
        let (from, second, reply) = executions.pop().unwrap();
        assert_eq!((from, second), (address(2), *link_request(0)));
        reply.send(ForwardResponse::NotOwner).unwrap();
        pass(1).await;
        let expected = response(5, ForwardResponse::NotOwner);
        assert_eq!(link.remote().take_frames(), [expected]);
    });
}

#[test]
fn the_end_of_the_connection_cancels_the_requests_of_both_ends() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        let own = link.forward(0);
        link.send(request(1)).await;
        link.interrupt(600).await;
        assert!(own.await.is_err(), "the outcome is unknown");
        assert!(link.executions.take()[0].2.is_closed());
        let frames = link.remote().take_frames();
        assert!(!frames.contains(&request(1)), "nothing is repeated");
    });
}

#[test]
fn a_request_that_arrived_during_a_pause_of_this_node_is_not_executed() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        pass(600).await;
        link.send(request(1)).await;
        assert!(link.executions.take().is_empty());
    });
}

#[test]
fn a_goodbye_follows_a_response_to_each_request_that_was_begun() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.send(request(1)).await;
        let (pending, _written) = mpsc::channel(1);
        link.actor.tell(SayGoodbye { pending });
        assert_eq!(link.forward(0).await, Ok(None));
        link.send(request(2)).await;
        let expected = [response(1, ForwardResponse::Abandoned), Frame::Goodbye];
        assert_eq!(link.remote().take_frames(), expected);
        assert_eq!(link.executions.take().len(), 1);
    });
}

#[test]
fn a_request_without_a_response_at_the_peers_goodbye_may_go_to_another_owner() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        let own = link.forward(0);
        pass(1).await;
        link.send(Frame::Goodbye).await;
        assert_eq!(own.await, Ok(Some(ForwardResponse::NotServing)));
        let later = link.forward(0).await;
        assert_eq!(later, Ok(Some(ForwardResponse::NotServing)));
    });
}
