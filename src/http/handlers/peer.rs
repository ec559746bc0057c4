//! `POST /internal/v1/<call>`: calls between nodes. The HTTP layer does not decode their bodies.

use actix_web::HttpResponse;

use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::response::SharedBody;
use crate::service::{PeerError, peer};
use crate::transport::Call;

/// Passes the request body to the service layer and returns that layer's response. If the message
/// is addressed to another node or cluster, responds with status 421 and the encoded rejection.
pub(in crate::http) async fn call(
    request: &Request<'_>,
    call: Call,
) -> Result<HttpResponse, ApiError> {
    if call == Call::Inspect {
        // Boxed so that it does not add to the size of every forwarded request.
        let probe = Box::pin(request.router().probe_shards());
        tokio::join!(super::operator::measure(request), probe);
    }
    match peer::handle_call(request.handle(), call, &request.body).await {
        Ok(parts) => Ok(HttpResponse::Ok().body(SharedBody::for_peer(parts))),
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
