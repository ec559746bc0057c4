//! Divides the process's file descriptors among their uses.
//!
//! A node that cannot open a log segment has to stop, so connections must never reach the limit on
//! open files. The budget first sets aside the descriptors of the disk, the threads and the initial
//! members' links. If too few descriptors remain for all other connections, the limit for each kind
//! of connection is reduced by the same factor.

use crate::config::Settings;
use crate::metrics;
use crate::server::ConnectionLimits;

/// The file descriptors reserved for the data directory, the accepting thread, name lookups and the
/// metrics.
const FIXED_FILES: usize = 20;

/// The file descriptors reserved for each HTTP worker's runtime. One of these descriptors allows
/// for rounding up when connections are divided among the workers.
const WORKER_FILES: usize = 8;

/// The node starts at most one HTTP worker for every this many file descriptors, however many cores
/// the machine has.
const FILES_PER_WORKER_MIN: usize = 8 * WORKER_FILES;

/// The file descriptors reserved for each peer: for the link's connection, and for both sides'
/// attempts to open a new one.
const LINK_FILES: usize = 4;

/// The descriptors for the links of members that join later.
const SPARE_LINK_FILES: usize = 512;

/// The connections for repairs and for fetching large writes.
const REPAIR_CALLS: usize = 512;

/// The most connections that are reserved for forwarding requests to other nodes, if the node
/// serves Redis clients. Few are needed, because most Redis commands are forwarded on the existing
/// links.
const REDIS_FORWARDS: usize = 1_024;

/// The minimum number of descriptors for all kinds of connection together. Each of the six kinds
/// gets at least one descriptor.
const SHARED_FILES_MIN: usize = 16;
const SHARES: usize = 6;

/// The error for a limit on open files that leaves no room for connections. The node did not start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the limit on open files is {limit}, but this node needs at least {needed}; raise the hard limit (ulimit -Hn, or LimitNOFILE of a systemd service)"
)]
pub struct TooFewFiles {
    limit: usize,
    needed: usize,
}

/// The numbers of connections that fit under the limit on open files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileBudget {
    /// The connections that the server accepts.
    pub(super) inbound: ConnectionLimits,
    /// The connections that all workers open to forward requests.
    pub(super) forwards: usize,
    /// The connections that the actors open for repairs and for fetching large writes.
    pub(super) repairs: usize,
    /// The lowest limit on open files that would give every kind of connection its full number.
    wanted: usize,
}

impl FileBudget {
    /// Divides the process's limit on open files among the kinds of connection, and warns if
    /// clients get fewer connections than `settings` allow. First raises the soft limit to the hard
    /// limit, because the soft limit is often only 1,024.
    pub(super) fn of_process(settings: &Settings) -> Result<Self, TooFewFiles> {
        let limit = rlimit::increase_nofile_limit(u64::MAX).or_else(|error| {
            log::warn!("cannot raise the limit on open files: {error}");
            rlimit::Resource::NOFILE.get_soft()
        });
        let count = |files: u64| usize::try_from(files).unwrap_or(usize::MAX);
        let limit = limit.map_or(usize::MAX, count);
        let open = metrics::open_files().map_or(FIXED_FILES, count);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let budget = Self::divide(limit, open, cores, settings)?;
        let clients = budget.inbound.clients;
        let wanted = budget.wanted;
        if clients < settings.limits.connections_max {
            log::warn!(
                "connections-max lowered to {clients}, because the limit on open files is {limit}; raise the hard limit (ulimit -Hn) to {wanted}"
            );
        }
        Ok(budget)
    }

    /// Divides `limit` descriptors, of which `open` are in use already.
    fn divide(
        limit: usize,
        open: usize,
        cores: usize,
        settings: &Settings,
    ) -> Result<Self, TooFewFiles> {
        let workers = cores.min(limit / FILES_PER_WORKER_MIN).max(1);
        let peers = settings.view.len() - 1;
        let reserved = open + FIXED_FILES + workers * WORKER_FILES + peers * LINK_FILES;
        let needed = reserved + SHARED_FILES_MIN;
        if limit < needed {
            return Err(TooFewFiles { limit, needed });
        }
        let full = ConnectionLimits::new(settings.limits.connections_max, workers);
        // Each HTTP client may need a second connection, on which its request is forwarded to the
        // key's owner. Most Redis commands are forwarded on the existing links, and need no
        // connection.
        let forwards = match settings.redis_port {
            Some(_) => full.clients.min(REDIS_FORWARDS),
            None => full.clients,
        };
        let shares = full.total() + forwards + REPAIR_CALLS + SPARE_LINK_FILES;
        let available = (limit - reserved - SHARES).min(shares);
        let share = |full: usize| (full * available / shares).max(1);
        let inbound = ConnectionLimits {
            clients: share(full.clients),
            peers: share(full.peers),
            waiting: share(full.waiting),
            overflow: share(full.overflow),
            workers,
            inline: settings.limits.inline_connections,
        };
        // Leftover descriptors go to the pools of outbound connections, so that a node in a large
        // cluster can keep more connections open.
        let surplus = limit - reserved - SHARES - available;
        Ok(Self {
            inbound,
            forwards: share(forwards) + surplus / 2,
            repairs: share(REPAIR_CALLS) + surplus / 2,
            wanted: reserved + SHARES + shares,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPEN: usize = 12;

    fn settings(nodes: u16) -> Settings {
        let address = |n| format!("10.0.0.1:{n}").parse().unwrap();
        Settings::new(address(1), (1..=nodes).map(address).collect())
    }

    #[test]
    fn the_connections_never_take_the_reserved_descriptors() {
        for limit in (0..2_000).chain([4_096, 12_000, 20_000, 1 << 20, usize::MAX]) {
            for (cores, nodes) in [(1, 1), (2, 3), (128, 12)] {
                let Ok(budget) = FileBudget::divide(limit, OPEN, cores, &settings(nodes)) else {
                    assert!(limit < 128, "{limit} files for {nodes} nodes");
                    continue;
                };
                let connections = budget.inbound.total() + budget.forwards + budget.repairs;
                let links = usize::from(nodes - 1) * LINK_FILES;
                let others = OPEN + FIXED_FILES + budget.inbound.workers * WORKER_FILES + links;
                assert!(connections + others <= limit, "{limit}: {budget:?}");
                assert!(budget.forwards >= budget.inbound.clients, "{budget:?}");
            }
        }
    }

    #[test]
    fn the_advised_limit_is_the_least_that_lowers_nothing() {
        let divide = |limit| FileBudget::divide(limit, OPEN, 4, &settings(3)).unwrap();
        let wanted = divide(1_024).wanted;
        let full = ConnectionLimits {
            inline: 128,
            ..ConnectionLimits::new(4_096, 4)
        };
        assert_eq!(divide(wanted).inbound, full);
        assert_eq!(divide(wanted - 1).inbound.clients, 4_095);
    }
}
