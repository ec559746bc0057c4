//! Real replica processes under crashes, partitions, and failing disks, clocks and name servers.

pub(crate) mod accidents;
mod bad_directories;
mod crashes;
mod disk_faults;
mod dns;
mod links;
mod logins;
mod lost_writes;
mod open_files;
#[cfg(target_os = "linux")]
mod outages;
mod partitions;
mod roaming;
mod wrong_clocks;
