//! The texts of the files that `causet init` writes.

use super::plan::{BALANCER_PORT, CACHE_DATABASE, CREDENTIALS_DIRECTORY, Deployment};
use crate::core::id::{Address, Zone};

/// Returns the text of `causet.toml`. The cluster, region and host names contain no characters that
/// need escaping in TOML.
pub(super) fn config(deployment: &Deployment) -> String {
    let Deployment {
        cluster_name,
        redis_port,
        ..
    } = deployment;
    let regions = lines(deployment.regions.iter().map(|(region, nodes)| {
        let nodes: Vec<_> = nodes.iter().map(|it| format!("\"{it}\"")).collect();
        format!("{} = [{}]", key(region), nodes.join(", "))
    }));
    let first_region = deployment.regions.iter().next();
    let global_site = first_region.map_or_default(|(region, _)| region.to_string());
    let queues = deployment.queues();
    let queues = lines(queues.map(|(region, number)| format!("{number} = \"queue:{region}\"")));
    format!(
        r#"# The same file serves every node. `causet replica --help` lists all settings, which belong
# above the first table. A change takes effect when the node restarts.
cluster-name = "{cluster_name}"
data-dir = "/var/lib/causet"
credentials = "{CREDENTIALS_DIRECTORY}"
redis-port = {redis_port}
# Commands do not wait for the disk, as with Redis' `appendfsync everysec`.
sync = "background"
# A lock with a name such as `global:report` or `app:global:report` has one holder in all regions.
redis-global-word = "global"
# This region grants those locks.
redis-global-site = "{global_site}"
# The size of the store, like Redis' `maxmemory`. Every node holds every key.
#store-max-bytes = "2gb"

# A node finds itself here by SOCKET_ADDRESS, or else by its host name or its IP addresses.
[regions]
{regions}

# A database without a role, such as 0, is never evicted and merges the writes of all regions.
[redis-db]
{CACHE_DATABASE} = "cache"
{queues}
"#
    )
}

/// Returns the region's name as a TOML key. A name with a dot is quoted, because TOML would read
/// the bare name as a nested key.
fn key(region: &Zone) -> String {
    let name = region.to_string();
    if name.contains('.') {
        format!("\"{name}\"")
    } else {
        name
    }
}

/// Returns the configuration of the load balancer in front of the `nodes` of one region.
pub(super) fn haproxy(region: &Zone, nodes: &[Address], redis_port: u16) -> String {
    let servers = lines((1..).zip(nodes).map(|(number, node)| {
        let host = bracketed(*node);
        format!(
            "    server node{number} {host}:{redis_port} port {}",
            node.port()
        )
    }));
    format!(
        r#"# The load balancer of {region}, for each machine with an application or a worker.
# It passes TLS through. The variable REDIS_BIND gives it another address, which the nodes'
# certificate must list: causet credentials {CREDENTIALS_DIRECTORY} --renew --host ADDRESS
global
    # Further connections wait without an error.
    maxconn 2000

defaults
    timeout connect 2s
    timeout check 2s
    timeout client 1h
    timeout server 1h
    # HAProxy looks the nodes' names up only when it starts, and leaves out a name that is unknown
    # then. Reload it after a node's IP address has changed, or its name is known again.
    default-server init-addr last,libc,none

listen causet
    bind "${{REDIS_BIND-127.0.0.1:{BALANCER_PORT}}}"
    balance roundrobin
    # A connection that a stopping node refuses goes to another at once.
    option redispatch 1
    # A node fails this check while it has no home to run its clients' commands.
    option httpchk GET /ready?linked
    default-server check inter 250ms fall 2 rise 1 on-marked-down shutdown-sessions
{servers}
"#
    )
}

fn bracketed(node: Address) -> String {
    match node.host() {
        host if host.contains(':') => format!("[{host}]"),
        host => host,
    }
}

fn lines(lines: impl Iterator<Item = String>) -> String {
    lines.collect::<Vec<_>>().join("\n")
}
