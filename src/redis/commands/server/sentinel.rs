//! SENTINEL and ROLE, by which a Redis Sentinel client finds its site's home, the node that runs
//! the site's commands (ADR 48).
//!
//! Every node acts as a sentinel, and reports the home as the master of any service name. Every
//! node also claims the role of a master. An outdated answer is thus harmless, because a node
//! relays its clients' commands to the home. On the dedicated Sentinel port, the node acts only as
//! a sentinel, and lists the other nodes' Sentinel ports as the other sentinels.
//!
//! A node without a home names no master. No node is listed as a replica,
//! because Predis and the Ruby client would require a replica's
//! ROLE to be `slave`.

use crate::redis::commands::call::Call;
use crate::redis::commands::context::Context;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::output::{Aggregate, Output};
use crate::redis::state::site::SiteEndpoints;

pub(crate) fn sentinel(context: &mut Context, call: Call) -> CommandResult {
    let site = &context.port.site;
    let mut nodes = site.endpoints();
    if let Some(port) = site.sentinel_port.filter(|_| context.client.is_at_sentinel) {
        nodes.own.1 = port;
        nodes.others = std::mem::take(&mut nodes.other_sentinels);
    }
    let out = &mut context.out;
    let subcommand = call.argument(1).to_ascii_lowercase();
    match (&subcommand[..], call.request.count()) {
        (b"get-master-addr-by-name", 3) => {
            site.add_service(call.argument(2));
            let Some((host, port)) = &nodes.home else {
                out.null_array();
                return Ok(());
            };
            out.begin(Aggregate::Array, 2);
            out.bulk(host)?;
            out.bulk(port.to_string())?;
        }
        (b"master", 3) => {
            site.add_service(call.argument(2));
            describe_master(out, call.argument(2), &nodes)?;
        }
        (b"masters", 2) => {
            context.client.has_listed_masters = true;
            let services = site.listed_services();
            out.begin(Aggregate::Array, services.len());
            for service in services {
                describe_master(out, service.as_bytes(), &nodes)?;
            }
        }
        (b"sentinels", 3) => {
            // Duplicates are removed, because nodes behind one load balancer may all announce the
            // balancer's address.
            let mut others = nodes.others;
            others.retain(|it| *it != nodes.own);
            others.sort_unstable();
            others.dedup();
            out.begin(Aggregate::Array, others.len());
            for other in &others {
                // Each sentinel's name is its address, because older releases of go-redis connect
                // to a sentinel's name.
                describe(out, joined(other).as_bytes(), other, "sentinel", &[])?;
            }
        }
        (b"replicas" | b"slaves", 3) => out.begin(Aggregate::Array, 0),
        (
            b"get-master-addr-by-name"
            | b"master"
            | b"masters"
            | b"sentinels"
            | b"replicas"
            | b"slaves",
            _,
        ) => {
            let name = format!("sentinel|{}", subcommand.escape_ascii());
            return Err(CommandError::arity(&name));
        }
        _ => {
            return Err(CommandError::unsupported(
                "the nodes choose their home themselves, and answer only GET-MASTER-ADDR-BY-NAME, \
                 MASTER, MASTERS, SENTINELS, REPLICAS and SLAVES",
            ));
        }
    }
    Ok(())
}

/// ROLE. As a master, the node replies with its role, a replication offset and a list of replicas.
/// As a sentinel, it replies with its role and its service names.
pub(crate) fn role(context: &mut Context, _: Call) -> CommandResult {
    if context.client.is_at_sentinel {
        let services = context.port.site.listed_services();
        context.out.begin(Aggregate::Array, 2);
        context.out.bulk("sentinel")?;
        context.out.begin(Aggregate::Array, services.len());
        return services.iter().try_for_each(|it| context.out.bulk(it));
    }
    context.out.begin(Aggregate::Array, 3);
    context.out.bulk("master")?;
    context.out.integer(0);
    context.out.begin(Aggregate::Array, 0);
    Ok(())
}

/// Describes the home. Without one, it describes this node as a master that is down.
fn describe_master(out: &mut Output, service: &[u8], nodes: &SiteEndpoints) -> CommandResult {
    let details = [
        ("role-reported", "master"),
        ("num-slaves", "0"),
        ("num-other-sentinels", &nodes.others.len().to_string()),
        ("quorum", "1"),
    ];
    match &nodes.home {
        Some(home) => describe(out, service, home, "master", &details),
        None => describe(out, service, &nodes.own, "master,s_down,o_down", &details),
    }
}

fn describe(
    out: &mut Output,
    name: &[u8],
    endpoint: &(String, u16),
    flags: &str,
    details: &[(&str, &str)],
) -> CommandResult {
    let (host, port) = endpoint;
    // The order of these fields matters, because the Predis client finds them by position.
    let fields = [
        ("ip", host.as_str()),
        ("port", &port.to_string()),
        ("runid", &joined(endpoint)),
        ("flags", flags),
    ];
    out.begin(Aggregate::Map, 1 + fields.len() + details.len());
    out.bulk("name")?;
    out.bulk(name)?;
    for (field, value) in fields.iter().chain(details) {
        out.bulk(field)?;
        out.bulk(value)?;
    }
    Ok(())
}

fn joined((host, port): &(String, u16)) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}
