//! The HTTP API and the time bounds of contract §3, on real containers.
//!
//! Each test has its own Docker network and containers, with fixed IP addresses and unique names.
//! They are labelled, and removed when the test ends or panics. Requests are sent from inside the
//! replica's container, so they also reach a replica that is partitioned.
//!
//! `CAUSET_CONTAINER_IMAGE` names the image to test. If it is unset, the image `causet` is built
//! first, and the tests are skipped on a machine without Docker or without the base images.
//!
//! A test sleeps only where the contract states a wait. Otherwise it polls, with the contract's
//! time limit as its deadline. A test measures a maximum time from the end of the `docker` command
//! that made the change, and a minimum time from its start. A slow command therefore cannot fail a
//! test.

mod cluster;
pub(crate) mod docker;
pub(crate) mod image;
mod lost_writes;
mod membership;
mod partition;
mod restart;
mod secured;
mod shards;
mod single;
mod tcp_only;
mod tombstones;
mod tunnel;
mod verify;
mod volumes;
