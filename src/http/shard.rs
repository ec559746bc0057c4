//! `/shard/*`: contract §4.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use serde_json::value::RawValue;

use super::answer::{Problem, json, json_list, json_text};
use super::body;
use super::forward::Forwarder;
use super::gateway::Gateway;
use super::view;
use crate::core::causality::json_integer::JsonInteger;
use crate::core::id::{Address, ShardId};
use crate::core::replication::replica::MemberProgress;
use crate::core::sharding::map::MapId;
use crate::messages::causality::{ClientRefusal, ClusterCondition};
use crate::messages::view::{MapChange, MapOutcome};

/// How often an added member may turn out not to be one, since another map was made at the same time, before the client is told to
/// try again.
const TRIES_MAX: u32 = 8;

pub(super) fn ids(gateway: &Gateway) -> HttpResponse {
    let ids = json_list(gateway.topology().map.shards());
    json(StatusCode::OK, format!(r#"{{"shard-ids":{ids}}}"#))
}

pub(super) fn of_this_node(gateway: &Gateway) -> HttpResponse {
    let topology = gateway.topology();
    let shard = topology.map.shard_of_node(topology.own_address);
    let shard = shard.map_or_else(|| "null".to_owned(), |id| json_text(&id.to_string()));
    json(StatusCode::OK, format!(r#"{{"node-shard-id":{shard}}}"#))
}

pub(super) fn members(id: &str, gateway: &Gateway) -> Result<HttpResponse, Problem> {
    let members = gateway.topology().members(named(id)?);
    let members = json_list(members.ok_or(Problem::NoSuchShard)?);
    let body = format!(r#"{{"shard-members":{members}}}"#);
    Ok(json(StatusCode::OK, body))
}

pub(super) async fn key_count(id: &str, forwarder: &Forwarder) -> Result<HttpResponse, Problem> {
    let shard = named(id)?;
    if !forwarder.gateway().topology().map.has_shard(shard) {
        return Err(Problem::NoSuchShard);
    }
    let keys = forwarder.key_count(shard).await?;
    let body = format!(r#"{{"shard-key-count":{keys}}}"#);
    Ok(json(StatusCode::OK, body))
}

pub(super) async fn add_member(
    id: &str,
    body: &[u8],
    gateway: &Gateway,
) -> Result<HttpResponse, Problem> {
    let node = view::named(body)?;
    done(add(node, named(id)?, gateway).await?)?;
    let body = r#"{"result":"node added to shard"}"#;
    Ok(json(StatusCode::OK, body))
}

/// Returns once every node in the view goes by a map by which it is so, or with the reason why it is not. Of maps that are made at the
/// same time one holds: so afterwards it is asked for again, on top of that one.
pub(super) async fn add(
    node: Address,
    shard: ShardId,
    gateway: &Gateway,
) -> Result<MapOutcome, Problem> {
    let change = MapChange::AddMember { node, shard };
    for _ in 0..TRIES_MAX {
        match gateway.change_map(change).await? {
            MapOutcome::Created(map) => gateway.until(ClusterCondition::MapActive(map)).await?,
            there @ MapOutcome::AlreadyMember(map) => {
                gateway.until(ClusterCondition::MapActive(map)).await?;
                return Ok(there);
            }
            refused => return Ok(refused),
        }
    }
    Err(Problem::OVERLOADED)
}

pub(super) async fn reshard(body: &[u8], gateway: &Gateway) -> Result<HttpResponse, Problem> {
    let shards = shard_count(body)?;
    let outcome = tokio::select! {
        biased;
        // First, for the actors end soon after. What has begun the other nodes finish.
        () = gateway.stopping().wait_for(|stopping| *stopping) => {
            return Err(Problem::Refused(ClientRefusal::Stopping));
        }
        outcome = deal(shards, gateway) => outcome?,
    };
    done(outcome)?;
    Ok(json(StatusCode::OK, r#"{"result":"resharded"}"#))
}

/// How far the nodes are with the newest map, as this node knows it.
pub(super) async fn status(gateway: &Gateway) -> Result<HttpResponse, Problem> {
    let nodes = gateway.standing().await?;
    let topology = gateway.topology();
    let map = topology.map.id();
    let mut up = nodes.iter().filter(|node| node.up);
    let settled = up.all(|node| node.ready && node.map == Some(map));
    let node = |node: &MemberProgress| {
        let shard = topology.map.shard_of_node(node.member.address());
        serde_json::json!({
            "socket-address": node.member.to_string(),
            "up": node.up,
            "shard-id": shard.map(|shard| shard.to_string()),
            "map": node.map.map(|map| map.to_string()),
            "ready": node.ready,
        })
    };
    let status = serde_json::json!({
        "map": map.to_string(),
        "shard-count": topology.map.shard_count(),
        "settled": settled,
        "nodes": nodes.iter().map(node).collect::<Vec<_>>(),
        "this-node": {
            "socket-address": topology.own_address.to_string(),
            "keys-held-for-others": gateway.metrics().handoff_keys.get(),
        },
    });
    Ok(json(StatusCode::OK, status.to_string()))
}

/// Returns once the nodes in the view go by a map with so many shards, and have what is theirs by it; or with the reason why they will not. Of maps
/// that are asked for at the same time one holds; if by that there are as many shards, it is that which was asked for.
pub(super) async fn deal(shards: usize, gateway: &Gateway) -> Result<MapOutcome, Problem> {
    // Who has died a moment ago is in the view still, and would be dealt a share.
    gateway.until(ClusterCondition::AllHeardFrom).await?;
    let outcome = gateway.change_map(MapChange::Reshard { shards }).await?;
    if let MapOutcome::Created(map) = outcome {
        gateway.until(ClusterCondition::MapActive(map)).await?;
        if usize::try_from(gateway.topology().map.shard_count()) != Ok(shards) {
            return Err(Problem::Superseded);
        }
    }
    Ok(outcome)
}

fn shard_count(body: &[u8]) -> Result<usize, Problem> {
    let found = body::members(body, ["shard-count"]);
    let found = found.map_err(|reason| Problem::BadShardCount {
        unreadable: Some(reason),
    })?;
    let text = found.known[0].map_or("", RawValue::get);
    // In quotes it is a text.
    let is_number = text.starts_with(|first: char| first.is_ascii_digit());
    match serde_json::from_str(text) {
        // One that is too large to count with is too large for the nodes that there are.
        Ok(JsonInteger(count @ 1..)) if is_number => {
            Ok(usize::try_from(count).unwrap_or(usize::MAX))
        }
        _ => Err(Problem::BadShardCount { unreadable: None }),
    }
}

/// The map by which it is as it was asked for.
fn done(outcome: MapOutcome) -> Result<MapId, Problem> {
    match outcome {
        MapOutcome::Created(map) | MapOutcome::AlreadyMember(map) => Ok(map),
        MapOutcome::NoSuchShard => Err(Problem::NoSuchShard),
        MapOutcome::NotInView => Err(Problem::NotInView),
        MapOutcome::InAnotherShard => Err(Problem::InAnotherShard),
        MapOutcome::TooFewNodes => Err(Problem::TooFewNodes),
        MapOutcome::SelfRemoved => Err(Problem::Refused(ClientRefusal::Removed)),
    }
}

fn named(id: &str) -> Result<ShardId, Problem> {
    id.parse().map_err(|_| Problem::NoSuchShard)
}
