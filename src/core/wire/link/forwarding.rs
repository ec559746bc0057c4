//! The frames that carry small forwarded requests and their responses (protocol §9).

use serde::{Deserialize, Serialize};

use crate::core::sharding::map::MapId;
use crate::core::wire::forward::{ForwardResponse, KvsRequest};

/// The maximum [weight](KvsRequest::weight) of a request in a frame, and of a read's response.
pub const FORWARD_MAX_BYTES: usize = 16 << 10;

/// The maximum number of requests that may await their responses, in each direction.
pub const FORWARD_WINDOW: usize = 1_024;

/// The number of a request. Each end of a connection numbers its own requests.
pub type RequestId = u64;

/// A request for one key that the link's other end executes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkRequest {
    /// The shard map that the sender used to choose the receiver.
    pub map: MapId,
    /// The client's request. It [never waits](KvsRequest::never_waits).
    pub request: KvsRequest,
}

impl LinkRequest {
    /// True if the request may travel as a frame. Any other needs a call of its own.
    pub fn fits_in_frame(&self) -> bool {
        self.request.never_waits() && self.request.weight() <= FORWARD_MAX_BYTES
    }
}

/// A request or a response. Responses may come in any order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForwardFrame {
    /// A request, which gets exactly one response unless the connection ends.
    Request(RequestId, Box<LinkRequest>),
    /// The response to a request. `None` tells the sender to repeat a read as a call.
    Response(RequestId, Option<Box<ForwardResponse>>),
}
