//! The reasons why an export fails.

use std::io;

use crate::tools::admin::{AdminError, Endpoint, RequestError, with_hint};

/// The reason why an export failed. The output may already hold part of the export.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExportError {
    #[error("{0}")]
    Usage(String),
    #[error("{}", with_hint(.0))]
    Query(#[from] AdminError),
    #[error(
        "no response from {0}, which the cluster considers up, so keys may be missing; see causet \
         status"
    )]
    Silent(String),
    #[error("--require-all is not met: {0}")]
    NotAll(String),
    #[error("{0}; to export all the same, pass --allow-incomplete")]
    Inexact(String),
    #[error("keys may be missing: {0}")]
    MemberDenied(AdminError),
    #[error("shard {0} is missing: {1}")]
    ShardDenied(String, AdminError),
    #[error("no replica of shard {0} is up")]
    ShardDown(String),
    #[error(
        "shard {0} is missing: {1}. Run this command where all replicas are reachable, such as in \
         one of their containers"
    )]
    ShardUnreachable(String, SourceRefusal),
    #[error("no replica of shard {0} can give a complete export: {1}; see causet status")]
    ShardBehind(String, SourceRefusal),
    #[error(
        "the export from {0} was interrupted: {1}; the node may have stopped or run short of memory, so export again"
    )]
    Interrupted(Endpoint, RequestError),
    #[error("the shards changed during the export, so keys may be missing; export again")]
    Resharded,
    #[error("--prefix and --exclude leave out every key, so the existing file is not replaced")]
    NothingSelected,
    #[error("the export was stopped by {0}")]
    Signal(&'static str),
    #[error("cannot write to {0}: {1}")]
    Output(String, io::Error),
}

/// The reason why a shard cannot be exported from one replica. No key from that replica was
/// written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SourceRefusal {
    #[error(transparent)]
    Failed(AdminError),
    #[error("{0} is not a member of this cluster")]
    Foreign(Endpoint),
    #[error("{0} is not ready: {1}")]
    NotReady(Endpoint, String),
    #[error(
        "{0} has not copied all keys from {1}; bring them back, or run causet forget for each to \
         give up the missing keys"
    )]
    Incomplete(Endpoint, String),
    #[error("{0} uses another shard map")]
    OtherMap(Endpoint),
    #[error("{0} lacks writes of {1}")]
    Behind(Endpoint, String),
}

impl SourceRefusal {
    /// True if the refusal may end without an operator's help, so that a retry is worthwhile.
    pub(super) fn is_transient(&self) -> bool {
        !matches!(
            self,
            Self::Failed(_) | Self::Foreign(_) | Self::Incomplete(..)
        )
    }
}

impl From<AdminError> for SourceRefusal {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Unexpected { node, response } if response.status == 503 => {
                Self::NotReady(node, response.summary())
            }
            error => Self::Failed(error),
        }
    }
}
