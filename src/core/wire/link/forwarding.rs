//! The frames that carry small forwarded requests and their responses (protocol §9).

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::core::sharding::map::MapId;
use crate::core::wire::forward::{ForwardResponse, ForwardedOperation};

/// The maximum [estimated size](ForwardedOperation::weight) of a forwarded request on a link, and
/// of the response to a read. Larger requests and responses are sent over HTTP.
pub const FORWARD_MAX_BYTES: usize = 16 << 10;

/// The maximum number of requests that may await their responses, in each direction.
pub const FORWARD_WINDOW: usize = 1_024;

/// The number of a request. Each end of a connection numbers its own requests.
pub type RequestId = u64;

/// A client's request that is forwarded over a link, for the peer to execute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkRequest {
    /// The shard map that the sender used to choose the receiver.
    pub map: MapId,
    /// The operation, which [never waits](ForwardedOperation::never_waits).
    pub operation: ForwardedOperation,
}

impl LinkRequest {
    /// True if the request can be sent as a frame on the link. Otherwise the request needs its own
    /// HTTP request.
    pub fn fits_in_frame(&self) -> bool {
        self.operation.never_waits()
            && self
                .operation
                .weight()
                .is_some_and(|it| it <= FORWARD_MAX_BYTES)
    }
}

/// A forwarded request or its response, as sent on a link. Responses may arrive in any order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ForwardFrame {
    /// A request, which gets exactly one response unless the connection ends.
    Request(RequestId, Box<LinkRequest>),
    /// The response to a request. `None` tells the requester to repeat its read over HTTP.
    Response(RequestId, Option<Box<ForwardResponse>>),
}

/// The encoding of a [`ForwardFrame`]. The variant `Operation` carries the requests that are not
/// for a single key.
#[derive(Serialize, Deserialize)]
enum FrameShape<K, R, O> {
    Request(RequestId, KeyRequestShape<K>),
    Response(RequestId, R),
    Operation(RequestId, MapId, O),
}

#[derive(Serialize, Deserialize)]
struct KeyRequestShape<K> {
    map: MapId,
    request: K,
}

impl Serialize for ForwardFrame {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let shape = match self {
            Self::Request(id, it) => match &it.operation {
                ForwardedOperation::Kvs(request) => FrameShape::Request(
                    *id,
                    KeyRequestShape {
                        map: it.map,
                        request,
                    },
                ),
                operation => FrameShape::Operation(*id, it.map, operation),
            },
            Self::Response(id, response) => FrameShape::Response(*id, response),
        };
        shape.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ForwardFrame {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let request =
            |id, map, operation| Self::Request(id, Box::new(LinkRequest { map, operation }));
        Ok(match FrameShape::deserialize(deserializer)? {
            FrameShape::Request(id, it) => request(id, it.map, ForwardedOperation::Kvs(it.request)),
            FrameShape::Operation(id, map, operation) => request(id, map, operation),
            FrameShape::Response(id, response) => Self::Response(id, response),
        })
    }
}
