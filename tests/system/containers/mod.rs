//! The image, and clusters of its containers under real partitions.
//!
//! Each test has its own Docker network and containers, with fixed IP addresses and unique names.
//! They are labelled, and removed when the test ends or panics. Requests are sent from inside the
//! replica's container, so they also reach a replica that is partitioned.
//!
//! `CAUSET_CONTAINER_IMAGE` names the image to test. If it is unset, the image `causet` is built
//! first, and the tests are skipped on a machine without Docker or without the base images.
//!
//! The replicas have the [timeouts](crate::support::timeouts) of the other tests, and a test waits
//! for conditions. The contract's time bounds are the subject of [`crate::bounds`].

mod cluster;
pub(crate) mod docker;
mod drill;
pub(crate) mod image;
mod large_hash;
mod lost_writes;
mod membership;
mod memory;
mod overload;
mod partition;
mod project;
mod queues;
mod redis_limits;
mod redis_scripts;
mod regions;
mod restart;
mod secured;
mod shards;
mod single;
mod tcp_only;
mod tombstones;
mod tunnel;
mod verify;
mod volumes;
mod waiters;

/// Returns the positive number in an environment variable, or `None` if it is unset or empty.
fn number_from(variable: &str) -> Option<u32> {
    let text = std::env::var(variable).ok().filter(|it| !it.is_empty())?;
    let number = text.parse().ok().filter(|number| *number > 0);
    Some(number.unwrap_or_else(|| panic!("{variable} is {text:?}, not a positive number")))
}

/// Returns the memory that a long run gives the limited containers. Such a run also fills their
/// stores first.
fn chosen_memory_mib() -> Option<u32> {
    number_from("CAUSET_CONTAINER_MEMORY_MIB")
}

/// Returns the options of Docker for a container with limited memory and no swap.
fn memory_options() -> [String; 2] {
    let mib = chosen_memory_mib().unwrap_or(256);
    [format!("--memory={mib}m"), format!("--memory-swap={mib}m")]
}
