//! The text that `causet cluster` prints once it is ready: the replicas' addresses, and shell
//! commands that demonstrate causal consistency.

use std::fmt::Write;

use super::plan::ClusterPlan;
use super::secure::Credentials;
use crate::core::id::writer::ShardRange;
use crate::core::id::{Address, ShardId};
use crate::core::sharding::placement::slot_of_str;
use crate::prose::and_list;
use crate::status::report::ClusterStatus;

/// The key that the printed example commands write and read.
const KEY: &str = "lunch";

/// Returns the text that `causet cluster` prints once it is ready. `pids` holds the replicas'
/// process IDs, in the order of `plan.addresses`.
pub(super) fn text(plan: &ClusterPlan, status: &ClusterStatus, pids: &[u32]) -> String {
    let mut text = redis_urls(plan) + "\nA causet cluster on this machine:\n";
    let mut owners = Vec::new();
    let count = status.shard_count;
    let mut ranges = (0..count).filter_map(|shard| ShardRange::new(ShardId(shard), count));
    let range = ranges.find(|range| range.contains(slot_of_str(KEY)));
    let shard_of_key = range.map(|range| range.shard().to_string());
    for (address, pid) in plan.addresses.iter().zip(pids) {
        let shard = status.member(*address).and_then(|it| it.shard_id.as_ref());
        let url = plan.url(*address);
        // Writing to a string cannot fail.
        let _ = match shard {
            Some(shard) if count > 1 || plan.map.is_sharded() => {
                writeln!(text, "  {url}  (process {pid}, shard {shard})")
            }
            _ => writeln!(text, "  {url}  (process {pid})"),
        };
        if shard == shard_of_key.as_ref() {
            owners.push((*address, *pid));
        }
    }
    if let Some(credentials) = &plan.credentials {
        text += &sign_in(plan, credentials);
    }
    text += &write_and_read(plan);
    // The paused replica must own the key. Any other replica would forward the read to an
    // up-to-date owner.
    if let [(first, _), .., (last, pid)] = owners.as_slice() {
        text += &fall_behind(plan, *first, *last, *pid);
    }
    text += &redis_commands(plan).unwrap_or_default();
    text += "\nCtrl-C ends the cluster.\n\n";
    text
}

/// Lists the URLs of the Redis ports, if there are any.
fn redis_urls(plan: &ClusterPlan) -> String {
    if plan.redis_ports.is_empty() {
        return String::new();
    }
    let start = match plan.credentials {
        Some(_) => "rediss://default:TOKEN@",
        None => "redis://",
    };
    let lines = plan.redis_ports.iter().enumerate().map(|(index, port)| {
        let site = plan.redis_sites.get(index);
        let site = site.map_or_default(|it| format!("  (site {it})"));
        format!("  {start}127.0.0.1:{port}{site}")
    });
    format!("\nRedis URLs:\n{}\n", lines.collect::<Vec<_>>().join("\n"))
}

/// Returns commands that use the first and the last Redis port, if there are any.
fn redis_commands(plan: &ClusterPlan) -> Option<String> {
    let first = plan.redis_ports.first()?;
    let last = plan.redis_ports.last()?;
    let introduction = describe_sites(plan).unwrap_or_else(|| {
        let ports = and_list(&plan.redis_ports);
        format!("Redis clients connect to port {ports}")
    });
    let program = match plan.credentials {
        Some(_) => {
            r#"REDISCLI_AUTH=$(cat "$CAUSET_TOKEN_FILE") redis-cli --tls --cacert "$CAUSET_CA_FILE""#
        }
        None => "redis-cli",
    };
    Some(format!(
        "
{introduction}:

  {program} -p {first} SET lunch noodles EX 3600
  {program} -p {last} GET lunch
"
    ))
}

/// Returns text that lists the Redis ports of each site, or `None` if the cluster has no sites.
fn describe_sites(plan: &ClusterPlan) -> Option<String> {
    let first = plan.redis_sites.first()?;
    let last = plan.redis_sites.last()?;
    let nodes: Vec<_> = plan.redis_sites.iter().zip(&plan.redis_ports).collect();
    let lines = nodes.chunk_by(|one, other| one.0 == other.0).map(|site| {
        let name = site[0].0;
        let ports = and_list(site.iter().map(|(_, port)| port));
        format!("Redis clients of site {name} connect to port {ports}")
    });
    let mut lines: Vec<_> = lines.collect();
    lines.extend((first != last).then(|| format!("Write at {first}, and read at {last}")));
    Some(lines.join(".\n"))
}

/// Returns `text` as one word of a POSIX shell, quoted if necessary.
pub(super) fn shell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_./:,=".contains(c);
    if text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// Returns shell commands that set up the credentials for causet's commands and for curl. The
/// commands pipe the token to curl from `printf`, a shell builtin, so that other users cannot see
/// the token in the process list.
fn sign_in(plan: &ClusterPlan, credentials: &Credentials) -> String {
    let files = [&credentials.files.authority, &credentials.files.admin_token];
    let [authority, token] = files.map(|file| shell_word(&file.path().to_string_lossy()));
    let node = plan.url(plan.addresses[0]);
    let lifetime = match plan.data_dir {
        Some(_) => "The next run with this data directory uses the same credentials.",
        None => "The credentials are deleted when the cluster ends.",
    };
    format!(
        r#"
Every request needs HTTPS and a token. {lifetime}
Paste this into a second terminal. It sets up causet's commands, and defines scurl as curl with the
certificate authority and the admin token:

  export CAUSET_NODE={node}
  export CAUSET_CA_FILE={authority}
  export CAUSET_TOKEN_FILE={token}
  unset CAUSET_TOKEN
  scurl() {{ printf 'Authorization: Bearer %s\n' "$(cat "$CAUSET_TOKEN_FILE")" | curl -H @- --cacert "$CAUSET_CA_FILE" "$@"; }}
  causet view
"#
    )
}

/// Returns the command with which the examples send requests.
fn curl(plan: &ClusterPlan) -> &'static str {
    match plan.credentials {
        Some(_) => "scurl",
        None => "curl",
    }
}

/// Returns commands that write at one replica and read that write at another.
fn write_and_read(plan: &ClusterPlan) -> String {
    let first = plan.addresses[0];
    let second = plan.addresses.get(1).unwrap_or(&first);
    let curl = curl(plan);
    let writer = plan.url(first);
    let reader = plan.url(*second);
    let terminal = match plan.credentials {
        Some(_) => "the same terminal",
        None => "a second terminal",
    };
    format!(
        r#"
Paste this into {terminal}. A client sends back the newest causal-metadata that it has
received, so it reads its own write at any replica:

  seen() {{ sed 's/.*"causal-metadata"://; s/}}$//'; }}
  S1=$({curl} -s -X PUT {writer}/kvs/lunch -d '{{"value":"where?","causal-metadata":null}}' | seen)
  {curl} -s -w '\n' -X GET {reader}/kvs/lunch -d "{{\"causal-metadata\":$S1}}"
"#
    )
}

/// Returns shell commands that pause the replica `last`, so that it misses a write. The commands
/// then show that `last` refuses a read that depends on the missed write.
fn fall_behind(plan: &ClusterPlan, writer: Address, last: Address, pid: u32) -> String {
    let curl = curl(plan);
    let writer = plan.url(writer);
    let paused = plan.url(last);
    format!(
        r#"
Next, wait until {last} has that write, pause it, write again, resume it, and read three times:

  {curl} -s -o /dev/null -X GET {paused}/kvs/lunch -H 'Prefer: wait=10' -d "{{\"causal-metadata\":$S1}}"
  kill -STOP {pid}; sleep 1.5
  S2=$({curl} -s -X PUT {writer}/kvs/lunch -d "{{\"value\":\"noodles\",\"causal-metadata\":$S1}}" | seen)
  kill -CONT {pid}
  {curl} -s -w '\n' -X GET {paused}/kvs/lunch -d "{{\"causal-metadata\":$S2}}"
  {curl} -s -w '\n' -X GET {paused}/kvs/lunch -d "{{\"causal-metadata\":$S1}}"
  {curl} -s -w '\n' -X GET {paused}/kvs/lunch -H 'Prefer: wait=10' -d "{{\"causal-metadata\":$S2}}"

The first read gets 503, "Causal dependencies not satisfied": you have seen a write that {last}
has not, so retry later or at another replica. The second read returns the old value, because its
metadata includes nothing newer. The third waits about 3 s for the replica to catch up, and returns
the new value.
"#
    )
}
