//! The text that `causet cluster` prints once it is ready: the replicas' addresses, and shell
//! commands that demonstrate causal consistency.

use std::fmt::Write;

use super::plan::ClusterPlan;
use crate::admin_client::ClusterStatus;
use crate::core::id::writer::ShardRange;
use crate::core::id::{Address, ShardId};
use crate::core::sharding::placement::slot_of_str;

/// The key that the printed example commands write and read.
const KEY: &str = "lunch";

/// Returns the text that `causet cluster` prints once it is ready. `pids` holds the replicas'
/// process IDs, in the order of `plan.addresses`.
pub(super) fn text(plan: &ClusterPlan, status: &ClusterStatus, pids: &[u32]) -> String {
    let mut text = String::from("\nA causet cluster on this machine:\n");
    let mut owners = Vec::new();
    let count = status.shard_count;
    let mut ranges = (0..count).filter_map(|shard| ShardRange::new(ShardId(shard), count));
    let range = ranges.find(|range| range.contains(slot_of_str(KEY)));
    let shard_of_key = range.map(|range| range.shard().to_string());
    for (address, pid) in plan.addresses.iter().zip(pids) {
        let shard = status.member(*address).and_then(|it| it.shard_id.as_ref());
        // Writing to a string cannot fail.
        let _ = match shard {
            Some(shard) if count > 1 || plan.map.is_sharded() => {
                writeln!(text, "  http://{address}  (process {pid}, shard {shard})")
            }
            _ => writeln!(text, "  http://{address}  (process {pid})"),
        };
        if shard == shard_of_key.as_ref() {
            owners.push((*address, *pid));
        }
    }
    text += &write_and_read(&plan.addresses);
    // The paused replica must own the key. Any other would forward the read to an up-to-date owner.
    if let [(first, _), .., (last, pid)] = owners.as_slice() {
        text += &fall_behind(*first, *last, *pid);
    }
    text += "\nCtrl-C ends the cluster.\n\n";
    text
}

/// Returns commands that write at one replica and read that write at another.
fn write_and_read(addresses: &[Address]) -> String {
    let writer = addresses[0];
    let reader = addresses.get(1).unwrap_or(&writer);
    format!(
        r#"
Paste this into a second terminal. A client sends back the newest causal-metadata that it has
received, so it reads its own write at any replica:

  seen() {{ sed 's/.*"causal-metadata"://; s/}}$//'; }}
  S1=$(curl -s -X PUT http://{writer}/kvs/lunch -d '{{"value":"where?","causal-metadata":null}}' | seen)
  curl -s -w '\n' -X GET http://{reader}/kvs/lunch -d "{{\"causal-metadata\":$S1}}"
"#
    )
}

/// Returns shell commands that pause the replica `last`, so that it misses a write. The commands
/// then show that `last` refuses a read that depends on the missed write.
fn fall_behind(writer: Address, last: Address, pid: u32) -> String {
    format!(
        r#"
Next, wait until {last} has that write, pause it, write again, resume it, and read three times:

  curl -s -o /dev/null -X GET http://{last}/kvs/lunch -H 'Prefer: wait=10' -d "{{\"causal-metadata\":$S1}}"
  kill -STOP {pid}; sleep 1.5
  S2=$(curl -s -X PUT http://{writer}/kvs/lunch -d "{{\"value\":\"noodles\",\"causal-metadata\":$S1}}" | seen)
  kill -CONT {pid}
  curl -s -w '\n' -X GET http://{last}/kvs/lunch -d "{{\"causal-metadata\":$S2}}"
  curl -s -w '\n' -X GET http://{last}/kvs/lunch -d "{{\"causal-metadata\":$S1}}"
  curl -s -w '\n' -X GET http://{last}/kvs/lunch -H 'Prefer: wait=10' -d "{{\"causal-metadata\":$S2}}"

The first read gets 503, "Causal dependencies not satisfied": you have seen a write that {last}
has not, so retry later or at another replica. The second read returns the old value, because its
metadata includes nothing newer. The third waits about 3 s for the replica to catch up, and returns
the new value.
"#
    )
}
