//! The HTTP contract, tested against real replica processes.
//!
//! These tests are derived from the contract, not from the implementation: if the two disagree, the
//! contract decides. Each module names the section that it checks. Every test starts its own
//! replicas on its own ports. Scenarios that need a real network are in `tests/containers/`.

mod accidents;
mod add_member;
pub(crate) mod alerts;
mod availability;
mod bad_directories;
mod batches;
mod bodies;
mod catching_up;
mod causality;
mod conditional_writes;
mod connections;
mod crashes;
mod dependencies;
mod disk;
mod disk_faults;
#[cfg(target_os = "linux")]
mod distance;
mod dns;
mod errors;
mod expiry;
mod forgetting;
mod full_disk;
mod host_names;
mod http_clients;
mod keys;
mod level_upgrade;
mod limits;
mod links;
mod lists;
mod loading;
mod long_keys;
mod lost_writes;
mod membership;
mod metadata;
mod mixed_versions;
mod monitoring;
mod open_files;
#[cfg(target_os = "linux")]
mod outages;
mod overload;
mod parked_requests;
mod partitions;
mod patches;
mod peer_reports;
mod reformatted_metadata;
mod removal;
mod reshard_data;
mod reshard_requests;
mod results;
mod roaming;
mod rolling_upgrade;
mod shard_status;
mod shards;
mod short_wait;
mod shutdown;
mod snapshots;
mod startup;
mod status;
mod stored;
mod timing;
mod values;
mod watch;
mod write_concern;
mod zones;
