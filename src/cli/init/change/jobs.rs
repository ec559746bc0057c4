//! Asks the running cluster whether a change of its regions would strand jobs.

use std::collections::BTreeSet;
use std::path::Path;

use futures::{StreamExt, TryStreamExt, stream};

use super::Stop;
use super::folder::{Folder, prefix_of};
use crate::cli::init::plan::{CONFIG_FILE, CREDENTIALS_DIRECTORY, QUEUE_DATABASES};
use crate::cli::node_args::NodeArgs;
use crate::cli::variables::Variables;
use crate::core::id::Zone;
use crate::prose::{and_list, short_list};
use crate::terminal::escape;
use crate::tools::admin::{AdminClient, AdminError, DEFAULT_TIMEOUT, Endpoint};
use crate::tools::import::live::shows_sorted_queue;

/// The most keys of a database whose types are read. Each takes a request.
const EXAMINED_MAX: usize = 1_000;
const REQUESTS_AT_ONCE: usize = 16;

/// The cluster that a folder describes.
pub(super) struct ClusterProbe<'a> {
    pub(super) folder: &'a Folder,
    /// `None` if the operator has turned the checks off.
    pub(super) node: Option<&'a NodeArgs>,
    pub(super) variables: &'a Variables,
}

impl ClusterProbe<'_> {
    /// Returns a database for a new region's jobs, which has neither a role nor a key.
    pub(super) async fn unused_database(&self) -> Result<u8, Stop> {
        let cluster = self.connect().await?;
        for database in QUEUE_DATABASES
            .into_iter()
            .filter(|it| self.folder.is_unmentioned(*it))
        {
            match &cluster {
                Some(cluster) if !cluster.keys(database, 1).await?.is_empty() => {}
                _ => return Ok(database),
            }
        }
        Err(Stop::Failed(format!(
            "no database is free for the region's jobs; give it one in [redis-db] of {CONFIG_FILE}"
        )))
    }

    /// Fails if the cluster, whose only region is `region`, has jobs that several regions refuse.
    pub(super) async fn check_jobs_have_roles(&self, region: &Zone) -> Result<(), Stop> {
        let Some(cluster) = self.connect().await? else {
            return Ok(());
        };
        let reports = cluster
            .client
            .reports(&cluster.node)
            .await
            .map_err(unchecked)?;
        let popped = reports
            .reports()
            .flat_map(|it| &it.gauges.redis_popped_databases);
        let popped: BTreeSet<_> = popped.collect();
        let mut lines = Vec::new();
        for database in self.folder.databases_without_role() {
            let keys = cluster.keys(database, EXAMINED_MAX).await?;
            let prefix = prefix_of(database);
            let is_queue = |key: &str, kind: &str| {
                ["list", "stream"].contains(&kind)
                    || shows_sorted_queue(key.trim_prefix(&*prefix), kind == "zset")
            };
            if popped.contains(&database) || !cluster.select(keys, is_queue).await?.is_empty() {
                lines.push(format!("`{database} = \"queue:{region}\"`"));
            }
        }
        if lines.is_empty() {
            return Ok(());
        }
        Err(Stop::Failed(format!(
            "a database without a role has a queue or has had workers, which would fail or run \
             jobs twice in two regions; first add {} to [redis-db] and copy {CONFIG_FILE} to the \
             nodes. All its keys then belong to {region}, so move jobs that are beside sessions to \
             a queue's database instead. If they have moved, or these are no jobs, add --force",
            and_list(lines)
        )))
    }

    /// Fails if a queue of `region` may still have jobs. `other` is a region that stays.
    pub(super) async fn check_drained(&self, region: &Zone, other: &Zone) -> Result<(), Stop> {
        let queues = self.folder.queues_of(region);
        if queues.is_empty() {
            return Ok(());
        }
        let Some(cluster) = self.connect().await? else {
            return Ok(());
        };
        for database in queues {
            let keys = cluster.keys(database, EXAMINED_MAX + 1).await?;
            let found = if keys.len() > EXAMINED_MAX {
                format!("over {EXAMINED_MAX} keys")
            } else {
                let is_queue = |_: &str, kind: &str| ["list", "stream", "zset"].contains(&kind);
                let queues = cluster.select(keys, is_queue).await?;
                let prefix = prefix_of(database);
                short_list(
                    queues
                        .iter()
                        .map(|it| escape::key(it.trim_prefix(&*prefix))),
                )
            };
            if !found.is_empty() {
                return Err(Stop::Failed(format!(
                    "database {database} of {region} may still have jobs ({found}); stop its \
                     applications and let its workers finish, or keep the jobs by --successor \
                     {other}. If these keys are no jobs, add --force"
                )));
            }
        }
        Ok(())
    }

    async fn connect(&self) -> Result<Option<Cluster>, Stop> {
        let Some(args) = self.node else {
            return Ok(None);
        };
        let folder = self.folder;
        let nodes = folder.regions.nodes();
        let nodes = nodes.map(|it| Endpoint::of_node(it, folder.uses_tls));
        let directory = folder.uses_tls.then(|| Path::new(CREDENTIALS_DIRECTORY));
        let args = args.with_defaults(nodes.collect(), directory);
        let target = args.choose(self.variables).await.map_err(Stop::Usage)?;
        Ok(Some(Cluster {
            client: AdminClient::pooled(DEFAULT_TIMEOUT, &target.credentials),
            node: target.node,
        }))
    }
}

struct Cluster {
    client: AdminClient,
    node: Endpoint,
}

impl Cluster {
    async fn keys(&self, database: u8, count: usize) -> Result<Vec<String>, Stop> {
        let prefix = prefix_of(database);
        let keys = self.client.first_keys(&self.node, &prefix, count).await;
        keys.map_err(unchecked)
    }

    /// Returns the collections among `keys` whose name and Redis type pass `is_wanted`.
    async fn select(
        &self,
        keys: Vec<String>,
        is_wanted: impl Fn(&str, &str) -> bool,
    ) -> Result<Vec<String>, Stop> {
        let examine = async |key: String| {
            let size = self.client.collection_size(&self.node, &key).await?;
            Ok(size.filter(|it| is_wanted(&key, &it.kind)).map(|_| key))
        };
        let examined = stream::iter(keys).map(examine).buffered(REQUESTS_AT_ONCE);
        let found: Vec<_> = examined.try_collect().await.map_err(unchecked)?;
        Ok(found.into_iter().flatten().collect())
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
fn unchecked(error: AdminError) -> Stop {
    Stop::Failed(format!(
        "cannot look for jobs in the cluster: {error}; if it has not been started yet, add --force"
    ))
}
