//! Helpers of the black-box and system tests: one HTTP client and one launcher of processes.
//!
//! The helpers know a replica only from outside, by its command line and its HTTP API. The
//! exception is [`metadata`], which knows the format of causal metadata so that tests can forge a
//! dependency.
//!
//! All tests are threads of one process. A helper must therefore not change the environment or the
//! working directory, and must release its ports and descriptors when its test ends.

pub(crate) mod bad_scripts;
pub(crate) mod client_cases;
pub(crate) mod cluster;
pub(crate) mod contents;
pub(crate) mod credentials;
pub(crate) mod deployment;
pub(crate) mod directories;
pub(crate) mod endpoint;
pub(crate) mod events;
pub(crate) mod fake_clock;
pub(crate) mod faulty_disk;
pub(crate) mod files;
pub(crate) mod full_replica;
pub(crate) mod gateway;
pub(crate) mod histories;
pub(crate) mod http;
pub(crate) mod javascript;
pub(crate) mod library_load;
pub(crate) mod limiters;
pub(crate) mod listener;
pub(crate) mod metadata;
pub(crate) mod metrics;
pub(crate) mod name_server;
pub(crate) mod outages;
pub(crate) mod ports;
pub(crate) mod process;
pub(crate) mod proxy;
pub(crate) mod python;
pub(crate) mod redis;
pub(crate) mod replica;
pub(crate) mod requests;
pub(crate) mod rust_library;
pub(crate) mod scripted_http;
pub(crate) mod secured_mode;
pub(crate) mod shards;
pub(crate) mod slots;
mod sockets;
pub(crate) mod timeouts;
pub(crate) mod tools;
pub(crate) mod waiting;
pub(crate) mod walkthrough;
pub(crate) mod workloads;

pub(crate) use cluster::Cluster;
pub(crate) use credentials::Credentials;
pub(crate) use endpoint::Endpoint;
pub(crate) use http::{Connection, Request, Response};
pub(crate) use metadata::Metadata;
pub(crate) use process::{Finished, Process, Signal, causet, run};
pub(crate) use replica::{Replica, ReplicaBuilder};
pub(crate) use waiting::{TIMEOUT, always, eventually, until};
