//! The environments that only system tests use: a browser, proxies, file systems and networks.

pub(crate) mod browser;
pub(crate) mod haproxy;
pub(crate) mod nginx;
pub(crate) mod volume;
#[cfg(target_os = "linux")]
pub(crate) mod wan;

use crate::support::slots::Pool;

/// The pool for tests that run containers. One such test runs up to eight containers.
pub(crate) static CONTAINERS: Pool = Pool::new(4);
