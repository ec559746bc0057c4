//! The reasons why a benchmark cannot start or continue. Each displays as one line.

use super::keys::NUMBER_DIGITS;
use crate::tools::admin::{AdminError, Endpoint};

#[derive(Debug, thiserror::Error)]
pub(crate) enum BenchError {
    /// A node did not respond, or denied the credentials.
    #[error(transparent)]
    Request(#[from] AdminError),
    /// A request got an error response, and the benchmark cannot continue without that request.
    #[error("{node} responded with {summary}")]
    Rejected { node: Endpoint, summary: String },
    /// A node's first responses are not those of the chosen API. Nothing was written.
    #[error("{node} responded with {summary}; check --node and --api")]
    Unusable { node: Endpoint, summary: String },
    /// A node does not accept keys of this length. Nothing was written.
    #[error(
        "the prefix is too long for {node}: with {NUMBER_DIGITS} digits, a key has {key_chars} \
         characters; shorten --prefix"
    )]
    PrefixTooLong { node: Endpoint, key_chars: usize },
    /// Keys with the benchmark's key prefix already exist, and may be a user's data. Nothing was
    /// written.
    #[error(
        "{node} already has keys that start with {prefix:?}; choose another --prefix, or add \
         --no-fill if they are from an earlier run"
    )]
    PrefixInUse { node: Endpoint, prefix: String },
}
