//! Checks the servers before the benchmark writes its first key: each must speak the chosen API and
//! accept the keys' length. If the run writes initial values, the key prefix must also be unused.

use futures::{StreamExt, TryStreamExt, stream};

use super::error::BenchError;
use super::keys::{NUMBER_DIGITS, Operation};
use super::session::Session;
use super::settings::Settings;

/// The most connections that are opened at once. More could overflow a server's accept queue.
const CONNECTING_MAX: usize = 64;

/// Checks each node through the first session that uses the node. Then opens all connections, so
/// that no measured latency includes a handshake.
pub(super) async fn check_and_connect(
    sessions: &mut [Session],
    settings: &Settings,
) -> Result<(), BenchError> {
    for session in sessions.iter_mut().take(settings.nodes.len()) {
        check_node(session, settings)
            .await
            .map_err(|error| match error {
                BenchError::Rejected { node, summary } if !summary.starts_with("503") => {
                    BenchError::Unusable { node, summary }
                }
                error => error,
            })?;
    }
    let connecting = stream::iter(sessions).map(Session::connect);
    connecting
        .buffer_unordered(CONNECTING_MAX)
        .try_collect()
        .await
}

async fn check_node(session: &mut Session, settings: &Settings) -> Result<(), BenchError> {
    let node = session.node.endpoint.clone();
    match session.insist(Operation::Read, 0).await {
        Err(BenchError::Rejected { summary, .. }) if summary == "400 Key is too long" => {
            let key_chars = settings.prefix.chars().count() + NUMBER_DIGITS;
            return Err(BenchError::PrefixTooLong { node, key_chars });
        }
        result => result?,
    }
    if settings.fills && session.finds_keys().await? {
        let prefix = settings.prefix.clone();
        return Err(BenchError::PrefixInUse { node, prefix });
    }
    Ok(())
}
