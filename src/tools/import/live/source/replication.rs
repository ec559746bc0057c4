//! Handles a source Redis that uses replication. The import treats a master and its replicas as the
//! same source, and can wait until a replica has all of its master's writes.
//!
//! A Redis replica cannot tell that it is behind: it reports the link to its master as up for a
//! minute after the last byte arrived. Only a comparison with the master's offset in the
//! replication stream shows the lag.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::timeout;

use super::address::SourceAddress;
use super::{ServerInfo, Source};
use crate::prose::format_bytes;
use crate::terminal::ticker::Ticker;
use crate::tools::admin::Patience;

/// A master that takes longer to answer counts as unreachable.
const MASTER_TIMEOUT: Duration = Duration::from_secs(5);
/// A replica that is behind, and applies nothing for this long, has stalled.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest chain of replicas that the import follows to find the master. A longer chain is
/// assumed to be a cycle.
const CHAIN_MAX: usize = 8;

/// The addresses and IDs by which the import recognizes the source of an earlier run.
///
/// `master_replid2`, the replication ID of a server's former master, is left out on purpose. A
/// restored backup or a detached replica also reports that ID, but lacks the latest deletes, such
/// as logouts. Such a server must not pass for the earlier source.
#[derive(Debug, Clone, Default)]
pub(crate) struct Lineage {
    /// The addresses of the source, and of the master and replicas that the source reports.
    pub(crate) addresses: BTreeSet<String>,
    /// The `run_id` and `master_replid` values of the servers. A master gets a new `master_replid`
    /// when its first replica connects.
    pub(crate) ids: BTreeSet<String>,
}

/// Whether the source Redis is known to be up to date with its master.
pub(crate) enum Currency {
    /// The source is a master, or is a replica that has caught up with its master.
    Current,
    /// The master cannot be asked, for this reason.
    Unknown(String),
}

impl Lineage {
    pub(crate) fn of(address: &SourceAddress, info: &ServerInfo) -> Self {
        let mut lineage = Self::default();
        lineage.addresses.insert(address.to_string());
        lineage.add(address, info);
        lineage
    }

    fn add(&mut self, address: &SourceAddress, info: &ServerInfo) {
        // An all-zero ID is ignored. Some Redis-compatible servers report such an ID, so it
        // identifies no particular server.
        let ids = ["run_id", "master_replid"].map(|it| info.text(it).to_owned());
        self.ids
            .extend(ids.into_iter().filter(|it| it.contains(|c| c != '0')));
        let peers = info.replicas().chain(info.master());
        let peers = peers.filter_map(|(host, port)| address.of_peer(host, port).ok());
        self.addresses.extend(peers.map(|it| it.to_string()));
    }

    /// Waits until `source` has the writes that its master has now, and adds the master's addresses
    /// and IDs to this lineage. Fails if the source has stalled.
    pub(crate) async fn await_master(
        &mut self,
        address: &SourceAddress,
        source: &Source,
        info: &ServerInfo,
    ) -> Result<Currency, String> {
        if !info.is_replica() {
            return Ok(Currency::Current);
        }
        let found = timeout(MASTER_TIMEOUT, Box::pin(find_master(address, info))).await;
        let found = found.unwrap_or_else(|_| Err("its master does not answer".to_owned()));
        let (master, master_info) = match found {
            Ok(found) => found,
            Err(reason) => {
                return Ok(Currency::Unknown(format!(
                    "{address} is a replica that may lack the latest logouts ({reason})"
                )));
            }
        };
        self.add(address, &master_info);
        let goal = master_info.number("master_repl_offset");
        let mut patience = Patience::up_to(STALL_TIMEOUT);
        let mut ticker = Ticker::start();
        let mut previous = 0;
        loop {
            let state = source.info("replication").await?;
            let applied = state.number("slave_repl_offset");
            if applied >= goal {
                return Ok(Currency::Current);
            }
            if applied > std::mem::replace(&mut previous, applied) {
                patience.renew();
            }
            ticker.tick(|| format!("waiting until {address} has caught up with its master"));
            let lag = format_bytes(goal - applied);
            let reason = format!(
                "{address} is a replica that has stalled {lag} behind its master, so it may have \
                 sessions that have ended; nothing was changed; name the master, {master}"
            );
            patience.wait(reason).await?;
        }
    }
}

/// Follows a chain of replicas to its master. Returns that server's address and its reply to INFO.
async fn find_master(
    address: &SourceAddress,
    replica: &ServerInfo,
) -> Result<(SourceAddress, ServerInfo), String> {
    let mut info = replica.clone();
    for _ in 0..CHAIN_MAX {
        let (host, port) = info.master().ok_or("it does not name its master")?;
        let next = address.of_peer(host, port)?;
        info = Source::connect(&next, 0).await?.info("default").await?;
        // Behind NAT, the master's address may lead to another server.
        if info.text("master_replid") != replica.text("master_replid") {
            return Err(format!("the server at {next} is not its master"));
        }
        if info.text("master_repl_offset").is_empty() {
            return Err(format!("{next} does not report its offset"));
        }
        if !info.is_replica() {
            return Ok((next, info));
        }
    }
    Err("its chain of replicas has no master".to_owned())
}
