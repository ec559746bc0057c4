//! `/view`: routes that read or change the view, which is the list of nodes that this node believes
//! to be up (contract §3).

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use serde_json::json;
use serde_json::value::RawValue;

use crate::core::id::Address;
use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::{audit, json, response};
use crate::service::admin::{self, ViewAddition, ViewRemoval};

/// `GET /view`: lists the nodes that are believed to be up.
pub(in crate::http) async fn read(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let view = response::strings(request.handle().view().await?);
    Ok(response::json(StatusCode::OK, &json!({ "view": view })))
}

/// `PUT /view`: adds a node to the view (the list of live nodes). The body names the node.
pub(in crate::http) async fn add(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let node = NodeBody::parse(&request.body)?.address;
    let change = admin::add_to_view(request.handle(), node);
    let addition = audit::record(request, format!("add {node} to the view"), change).await?;
    Ok(match addition {
        ViewAddition::Added => response::result(StatusCode::CREATED, "added"),
        ViewAddition::AlreadyPresent => response::result(StatusCode::OK, "already present"),
    })
}

/// `DELETE /view`: removes a node from the view (the list of live nodes). The body names the node.
pub(in crate::http) async fn remove(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let body = NodeBody::parse(&request.body)?;
    // Accept only a JSON boolean. A wrong guess at the meaning of `"true"` or `1` could make the
    // cluster stop waiting for ("forget") a member that should be kept.
    let forget = match body.forget.map(RawValue::get) {
        None | Some("false") => false,
        Some("true") => true,
        Some(_) => return Err(ApiError::MalformedForget),
    };
    let action = if forget {
        format!("forget {}", body.address)
    } else {
        format!("remove {} from the view", body.address)
    };
    let change = admin::remove_from_view(request.handle(), body.address, forget);
    let result = match audit::record(request, action, change).await? {
        ViewRemoval::Removed => "deleted",
        ViewRemoval::Forgotten => "forgotten",
    };
    Ok(response::result(StatusCode::OK, result))
}

/// A request body whose `"socket-address"` field names a node.
pub(super) struct NodeBody<'a> {
    pub(super) address: Address,
    /// The unparsed `"forget"` field, which only `DELETE /view` checks.
    forget: Option<&'a RawValue>,
}

impl<'a> NodeBody<'a> {
    pub(super) fn parse(body: &'a [u8]) -> Result<Self, ApiError> {
        let members = json::members(body, ["socket-address", "forget"]);
        let members = members.map_err(|detail| ApiError::MalformedAddress(Some(detail)))?;
        if let Some(wrong) = members.variant_of(1) {
            return Err(ApiError::MistakenMember(json::misspelled(wrong, "forget")));
        }
        let [address, forget] = members.known;
        let text = address.and_then(|json| serde_json::from_str::<String>(json.get()).ok());
        let address = text.and_then(|text| text.parse().ok());
        let address = address.ok_or(ApiError::MalformedAddress(None))?;
        Ok(Self { address, forget })
    }
}
