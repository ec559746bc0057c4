//! The environments that only system tests use: a browser, a proxy, file systems and networks.

pub(crate) mod browser;
pub(crate) mod nginx;
pub(crate) mod volume;
#[cfg(target_os = "linux")]
pub(crate) mod wan;
