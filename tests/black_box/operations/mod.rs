//! The work of operators: starts and stops, membership, reshards, storage, upgrades and monitoring.

pub(crate) mod add_member;
mod alerts;
mod catching_up;
pub(crate) mod disk;
mod earlier_release;
mod eviction;
mod forgetting;
mod host_names;
mod level_upgrade;
mod loading;
mod membership;
mod mixed_commands;
mod mixed_versions;
mod monitoring;
mod peer_reports;
mod redis_upgrade;
pub(crate) mod removal;
pub(crate) mod reshard_data;
mod reshard_requests;
#[cfg(target_os = "linux")]
mod resources;
mod rolling_upgrade;
mod shard_status;
mod shutdown;
mod startup;
mod status;
mod stored;
mod zones;
