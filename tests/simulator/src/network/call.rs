//! Carries calls: a request, its execution at the peer, and the response.
//!
//! A call shares the bandwidth of its routes with the links. Unlike the bytes of a link, a whole
//! request or response can be lost, and a request can be executed a second time, long after the
//! first.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use causet::core::id::Address;
use causet::core::link::BULK_RESPONSE_BYTES;
use causet::node::Node;
use causet::service::{PeerError, peer};
use causet::transport::{Call, CallError, CallTimeout};
use tokio::time::{Instant, sleep_until};

use super::Network;
use super::flow::Flow;
use super::segment::Segment;

/// The longest delay of a slow repair page. It stays below the request's timeout.
const PAGE_DELAY_MAX_MS: u64 = 1_000;

#[derive(Debug, Clone)]
pub(super) struct Exchange {
    pub(super) network: Network,
    pub(super) from: Address,
    pub(super) to: Address,
    pub(super) call: Call,
    pub(super) body: Bytes,
    /// The process that ran at `to` when the call began. The call fails if it has been replaced.
    pub(super) connected_to: Option<Rc<Node>>,
}

impl Exchange {
    /// Makes the call. Fails once no bytes have moved for `timeout`.
    pub(super) async fn run(self, timeout: CallTimeout) -> Result<Bytes, CallError> {
        let progressed = Cell::new(Instant::now());
        let call = self.complete(&progressed);
        timeout.watch(|| progressed.get(), call).await
    }

    async fn complete(&self, progressed: &Cell<Instant>) -> Result<Bytes, CallError> {
        let from = self.from;
        let to = self.to;
        let state = &self.network.0;
        if self.call != Call::Forward && state.borrow_mut().roll_duplicate() {
            actix_rt::spawn(self.clone().duplicate());
        }
        // The caller cannot tell when the last piece of its request arrives.
        let on_request_piece = |is_last: bool| {
            if !is_last {
                progressed.set(Instant::now());
            }
        };
        self.travel(from, to, self.body.clone(), on_request_piece)
            .await;
        let response = self.execute().await?;
        if self.call == Call::Join {
            self.delay_page(response.len()).await?;
            state.borrow_mut().interrupt_repair_if_armed(from, to);
        }
        let on_response_piece = |_| {
            progressed.set(Instant::now());
            state.borrow_mut().stats.repair_segments += u64::from(self.call == Call::Join);
            if response.len() >= BULK_RESPONSE_BYTES {
                let mut state = state.borrow_mut();
                state.response_bytes.insert((to, from), Instant::now());
            }
        };
        self.travel(to, from, response.clone(), on_response_piece)
            .await;
        state.borrow_mut().stats.repair_pages += u64::from(self.call == Call::Join);
        Ok(response)
    }

    /// Holds a repair page at its sender while copies are slow. Fails if the sender ends meanwhile.
    async fn delay_page(&self, bytes: usize) -> Result<(), CallError> {
        let rate = self.network.0.borrow().copy_bytes_per_s;
        if let Some((rate, sender)) = rate.zip(self.network.node(self.to)) {
            let delay_ms = (bytes as u64 * 1_000 / rate).min(PAGE_DELAY_MAX_MS);
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            if !self.network.is_current(self.to, &sender) {
                return Err(CallError::BrokenOff("connection reset".to_owned()));
            }
        }
        Ok(())
    }

    async fn duplicate(self) {
        self.travel(self.from, self.to, self.body.clone(), |_| ())
            .await;
        // The caller only sees the response to the original.
        let _ = self.execute().await;
    }

    /// Waits until a message has arrived, which is forever if the network drops it. Calls
    /// `on_piece` when a piece arrives, with true for the last one.
    async fn travel(&self, from: Address, to: Address, message: Bytes, on_piece: impl Fn(bool)) {
        let state = &self.network.0;
        let kind = self.call.name();
        if state.borrow_mut().roll_drop(from, to, kind) {
            return std::future::pending().await;
        }
        let mut flow = Flow::new(from, to, kind);
        let mut unsent = Some(message);
        while let Some(next) = flow.next_event(unsent.is_some()) {
            if next > Instant::now() {
                sleep_until(next).await;
            }
            while flow.receive(&mut state.borrow_mut()).is_some() {
                on_piece(unsent.is_none() && flow.is_empty());
            }
            let state = &mut state.borrow_mut();
            if let Some(mut rest) = unsent.take_if(|_| flow.is_clear(state)) {
                let piece = rest.split_to(rest.len().min(state.route(from, to).turn_bytes()));
                flow.send(state, Segment::Data(piece));
                unsent = Some(rest).filter(|rest| !rest.is_empty());
            }
        }
    }

    /// Hands the request to the peer and returns its response.
    async fn execute(&self) -> Result<Bytes, CallError> {
        let refused = || CallError::Unreachable("connection refused".to_owned());
        let is_same = |node: &Rc<Node>| {
            let connected_to = self.connected_to.as_ref();
            connected_to.is_none_or(|connected_to| Rc::ptr_eq(connected_to, node))
        };
        let node = self.network.node(self.to);
        let node = node.filter(is_same).ok_or_else(refused)?;
        let response = peer::handle_call(node.handle(), self.call, &self.body).await;
        if self.call == Call::Forward && !self.network.is_current(self.to, &node) {
            // The process has crashed, so the caller cannot learn whether it executed the request.
            return Err(CallError::BrokenOff("connection reset".to_owned()));
        }
        let response = response.map(|parts| parts.concat().into());
        response.map_err(|error| match error {
            PeerError::Rejected(rejection) => CallError::Rejected(rejection),
            PeerError::Malformed(_) | PeerError::Unavailable(_) => CallError::UNAVAILABLE,
        })
    }
}
