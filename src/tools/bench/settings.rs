//! The settings of one benchmark run.

use std::time::Duration;

use serde::Serialize;

use crate::tools::admin::Endpoint;

#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// The servers to load; never empty. Connection `i` goes to node `i % nodes.len()`.
    pub(crate) nodes: Vec<Endpoint>,
    pub(crate) api: Api,
    pub(crate) connections: usize,
    pub(crate) warmup: Duration,
    pub(crate) duration: Duration,
    /// The fixed number of requests per second (open loop). If this is `None`, each session sends
    /// as soon as it has a response (closed loop).
    pub(crate) rate: Option<u64>,
    pub(crate) read_percent: u32,
    pub(crate) write_kind: WriteKind,
    /// The number of fields of each object, or members of each set. At least 1.
    pub(crate) members: usize,
    /// The number of distinct keys. At least 1.
    pub(crate) keys: usize,
    /// The number of keys in each batch request, at most `keys`. `None` if the benchmark sends
    /// single-key requests.
    pub(crate) batch: Option<usize>,
    pub(crate) distribution: Distribution,
    pub(crate) value_bytes: usize,
    pub(crate) carries_metadata: bool,
    pub(crate) prefix: String,
    /// If false, the benchmark writes no initial values, and uses the existing keys under the
    /// prefix.
    pub(crate) fills: bool,
    pub(crate) cleans_up: bool,
}

/// The protocol of the servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Api {
    Causet,
    Webdis,
    Etcd,
}

/// The kind of a run's writes. Only causet has other kinds than `Put`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum WriteKind {
    Put,
    Increment,
    Update,
    Add,
    Touch,
}

impl WriteKind {
    pub(crate) fn is_patch(self) -> bool {
        self != Self::Put
    }

    /// True if the keys are objects or sets.
    pub(crate) fn has_members(self) -> bool {
        matches!(self, Self::Update | Self::Add)
    }
}

/// How often each key is chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Distribution {
    Uniform,
    Zipf,
}
