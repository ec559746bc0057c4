//! The text of the configuration file that `causet init` writes.

use super::plan::{CACHE_DATABASE, CREDENTIALS_DIRECTORY, Deployment};
use crate::core::id::Zone;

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
# above the first table. Running nodes take up a change of the regions and their queues, which
# `causet node` and `causet region` make. Any other change needs a restart.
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
# Further regions get the databases from 15 downwards for their jobs.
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

fn lines(lines: impl Iterator<Item = String>) -> String {
    lines.collect::<Vec<_>>().join("\n")
}
