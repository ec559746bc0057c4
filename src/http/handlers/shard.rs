//! `/shard/*`: routes that read or change the assignment of nodes to shards (contract §4).

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use serde_json::json;
use serde_json::value::RawValue;

use super::view::NodeBody;
use crate::core::id::ShardId;
use crate::core::metadata::json_integer::JsonInteger;
use crate::core::replica::MemberProgress;
use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::{audit, json, response, target};
use crate::service::{ServiceError, admin};

/// `GET /shard/ids`: lists the IDs of all shards.
pub(in crate::http) async fn ids(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let ids = response::strings(request.handle().topology().map.shards());
    Ok(response::json(StatusCode::OK, &json!({ "shard-ids": ids })))
}

/// `GET /shard/node-shard-id`: returns the ID of this node's shard, or `null` if the node owns no
/// shard.
pub(in crate::http) async fn own_shard(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let topology = request.handle().topology();
    let shard = topology.map.shard_of_node(topology.own_address);
    let body = json!({ "node-shard-id": shard.map(|shard| shard.to_string()) });
    Ok(response::json(StatusCode::OK, &body))
}

/// `GET /shard/members/<id>`: lists the nodes that own the shard and are up.
pub(in crate::http) async fn members(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let members = request.handle().topology().members(shard_id(request)?);
    let members = response::strings(members.ok_or(ServiceError::NoSuchShard)?);
    Ok(response::json(
        StatusCode::OK,
        &json!({ "shard-members": members }),
    ))
}

/// `GET /shard/key-count/<id>`: returns the number of keys in the shard.
pub(in crate::http) async fn key_count(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let count = request.router().key_count(shard_id(request)?).await?;
    Ok(response::json(
        StatusCode::OK,
        &json!({ "shard-key-count": count }),
    ))
}

/// `PUT /shard/add-member/<id>`: makes the node named in the body an owner of the shard.
pub(in crate::http) async fn add_member(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let node = NodeBody::parse(&request.body)?.address;
    let shard = shard_id(request)?;
    let change = admin::add_to_shard(request.handle(), node, shard);
    audit::record(request, format!("add {node} to shard {shard}"), change).await?;
    Ok(response::result(StatusCode::OK, "node added to shard"))
}

/// `PUT /shard/reshard`: changes the number of shards. Responds once the nodes have copied the keys
/// of their new shards.
pub(in crate::http) async fn reshard(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let count = parse_shard_count(&request.body)?;
    let change = Box::pin(request.router().reshard(count));
    audit::record(request, format!("set the shard count to {count}"), change).await?;
    Ok(response::result(StatusCode::OK, "resharded"))
}

/// `GET /shard/status`: returns the shard map in use, and each member's progress in switching to
/// that map.
pub(in crate::http) async fn status(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let status = admin::reshard_status(request.handle()).await?;
    let node = |node: &MemberProgress| {
        let shard = status.map.shard_of_node(node.member.address());
        json!({
            "socket-address": node.member.to_string(),
            "up": node.up,
            "shard-id": shard.map(|shard| shard.to_string()),
            "map": node.map.map(|map| map.to_string()),
            "ready": node.ready,
            "away": node.is_away,
            "awaited": node.is_awaited,
            "zone": status.zones.get(&node.member.address()).map(ToString::to_string),
        })
    };
    let body = json!({
        "map": status.map.id().to_string(),
        "cluster-name": request.handle().sender().identity().cluster(),
        "shard-count": status.map.shard_count(),
        "settled": status.is_settled,
        "pending": status.is_pending,
        "nodes": status.members.iter().map(node).collect::<Vec<_>>(),
        "this-node": {
            "socket-address": status.own_address.to_string(),
            "keys-held-for-others": status.handoff_keys,
        },
    });
    Ok(response::json(StatusCode::OK, &body))
}

/// Returns the shard ID at the end of the path. A malformed ID counts as an unknown shard.
fn shard_id(request: &Request<'_>) -> Result<ShardId, ServiceError> {
    target::last_segment(request.http.uri())
        .parse()
        .map_err(|_| ServiceError::NoSuchShard)
}

fn parse_shard_count(body: &[u8]) -> Result<usize, ApiError> {
    let members = json::members(body, ["shard-count"]);
    let members = members.map_err(|detail| ApiError::MalformedShardCount(Some(detail)))?;
    let text = members.known[0].map_or("", RawValue::get);
    // `JsonInteger` also accepts a number in quotes, which this route must reject.
    let is_number = text.starts_with(|first: char| first.is_ascii_digit());
    match serde_json::from_str(text) {
        // A count that overflows saturates, and is then refused for lack of nodes.
        Ok(JsonInteger(count @ 1..)) if is_number => {
            Ok(usize::try_from(count).unwrap_or(usize::MAX))
        }
        _ => Err(ApiError::MalformedShardCount(None)),
    }
}
