//! `POST /internal/v1/<call>`: calls between nodes. The bodies are opaque to this layer.

use actix_web::HttpResponse;

use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::service::{PeerError, peer};
use crate::transport::Call;

/// Passes the body to the service layer and returns its response. A message for another node or
/// cluster gets a 421 whose body is the encoded rejection.
pub(in crate::http) async fn call(
    request: &Request<'_>,
    call: Call,
) -> Result<HttpResponse, ApiError> {
    match peer::handle_call(request.handle(), call, &request.body).await {
        Ok(response) => Ok(HttpResponse::Ok().body(response)),
        Err(PeerError::Rejected(rejection)) => {
            Ok(HttpResponse::MisdirectedRequest().body(rejection.encode()))
        }
        Err(PeerError::Malformed(error)) => {
            if request.shared().malformed_call_log.allows(request.sender()) {
                let (name, sender) = (call.name(), request.sender_name());
                log::warn!("rejected an invalid {name} message from {sender}: {error}");
            }
            Err(ApiError::MalformedPeerMessage(error.to_string()))
        }
        Err(PeerError::Unavailable(error)) => Err(error.into()),
    }
}
