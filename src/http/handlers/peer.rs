//! `POST /internal/v1/<call>`: calls between nodes. The HTTP layer does not decode the calls'
//! bodies.

use std::iter::once;

use actix_web::HttpResponse;
use bytes::Bytes;

use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::response::{CHUNK_BYTES, SharedBody};
use crate::service::{PeerError, peer};
use crate::transport::Call;

/// Passes the request body to the service layer and returns that layer's response. If the message
/// is addressed to another node or cluster, responds with status 421 and the encoded rejection.
pub(in crate::http) async fn call(
    request: &Request<'_>,
    call: Call,
) -> Result<HttpResponse, ApiError> {
    if call == Call::Inspect {
        // Boxed so that the probe does not enlarge the future of every forwarded request.
        let probe = Box::pin(request.router().probe_shards());
        tokio::join!(super::operator::measure(request), probe);
    }
    let mut hold = None;
    let has_room = |response: &Bytes| {
        if response.len() <= CHUNK_BYTES {
            return true;
        }
        hold = request.shared().responses.hold(once(&response[..]));
        hold.is_some()
    };
    match peer::handle_call_within(request.handle(), call, &request.body, has_room).await {
        Ok(parts) => Ok(HttpResponse::Ok().body(SharedBody::for_peer(parts).holding(hold))),
        Err(PeerError::Rejected(rejection)) => {
            Ok(HttpResponse::MisdirectedRequest().body(rejection.encode()))
        }
        Err(PeerError::Malformed(error)) => {
            if request.shared().malformed_call_log.allows(request.sender()) {
                let name = call.name();
                let sender = request.sender_name();
                log::warn!("rejected an invalid {name} message from {sender}: {error}");
            }
            Err(ApiError::MalformedPeerMessage(error.to_string()))
        }
        Err(PeerError::Unavailable(error)) => Err(error.into()),
    }
}
