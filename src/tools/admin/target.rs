//! The node that the user has selected for a command.

use super::{AdminClient, AdminError, Credentials, Endpoint, RequestError};

/// The advice to print after an error if the command cannot use the node that the user selected.
pub(crate) const NODE_HINT: &str =
    "name a running replica with --node or CAUSET_NODE, or start some with causet cluster";

/// The node that a command talks to, and the credentials for that node.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) node: Endpoint,
    pub(crate) credentials: Credentials,
}

impl Target {
    /// Returns a client that presents the credentials. The client must be used only within the
    /// current tokio runtime.
    pub(crate) fn client(&self) -> AdminClient {
        AdminClient::with_credentials(&self.credentials)
    }
}

/// Returns the message of `error`, followed by advice on how to select another node. An error about
/// credentials gets no such advice, because its message already has a remedy.
pub(crate) fn with_hint(error: &AdminError) -> String {
    match error {
        AdminError::Denied { .. } => error.to_string(),
        // The user may have named the Redis port, which closes a connection that speaks HTTP.
        AdminError::NoResponse {
            cause: RequestError::Interrupted(_),
            ..
        } => format!("{error}; check that this is an HTTP port; {NODE_HINT}"),
        _ => format!("{error}; {NODE_HINT}"),
    }
}
