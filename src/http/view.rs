//! `/view`: contract §3.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use serde_json::value::RawValue;

use super::answer::{Problem, json, json_list};
use super::body::members;
use super::gateway::Gateway;
use crate::core::id::Address;
use crate::messages::view::{AddOutcome, RemoveOutcome};

pub(super) async fn read(gateway: &Gateway) -> Result<HttpResponse, Problem> {
    let view = gateway.view().await?;
    let body = format!(r#"{{"view":{}}}"#, json_list(view));
    Ok(json(StatusCode::OK, body))
}

pub(super) async fn add(body: &[u8], gateway: &Gateway) -> Result<HttpResponse, Problem> {
    let address = named(body)?;
    let (status, result) = match gateway.add(address).await? {
        AddOutcome::Added => (StatusCode::CREATED, "added"),
        AddOutcome::AlreadyPresent => (StatusCode::OK, "already present"),
        AddOutcome::TooManyMembers => return Err(Problem::ViewIsFull),
    };
    Ok(json(status, format!(r#"{{"result":"{result}"}}"#)))
}

pub(super) async fn remove(body: &[u8], gateway: &Gateway) -> Result<HttpResponse, Problem> {
    let (address, forget) = parse(body)?;
    // Strictly: whoever writes `"true"` or `1` must not get less, or more, than was meant.
    let forget = match forget.map(RawValue::get) {
        None | Some("false") => false,
        Some("true") => true,
        Some(_) => return Err(Problem::BadForget),
    };
    let result = match gateway.remove(address, forget).await? {
        RemoveOutcome::Removed => "deleted",
        RemoveOutcome::Forgotten => "forgotten",
        RemoveOutcome::NotInView => return Err(Problem::NotInView),
        RemoveOutcome::SelfForgotten => return Err(Problem::NoSay),
    };
    Ok(json(StatusCode::OK, format!(r#"{{"result":"{result}"}}"#)))
}

/// The replica that a body names.
pub(super) fn named(body: &[u8]) -> Result<Address, Problem> {
    Ok(parse(body)?.0)
}

/// The same, and whether it is to be forgotten.
fn parse(body: &[u8]) -> Result<(Address, Option<&RawValue>), Problem> {
    let found = members(body, ["socket-address", "forget"]);
    let found = found.map_err(|reason| Problem::BadAddress {
        unreadable: Some(reason),
    })?;
    let [address, forget] = found.known;
    let text = address.and_then(|raw| serde_json::from_str::<String>(raw.get()).ok());
    let address = text.and_then(|text| text.parse().ok());
    let address = address.ok_or(Problem::BadAddress { unreadable: None })?;
    Ok((address, forget))
}
