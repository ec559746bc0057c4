//! The keys that `--shard` and `--prefix` choose.

use crate::core::id::ShardId;
use crate::core::sharding::placement::{shard_of, slot_of_str};
use crate::prose::pluralize;
use crate::tools::admin::ClusterLayout;
use crate::tools::export_format::Origin;
use crate::tools::import::ImportOptions;

/// The keys that `--shard` and `--prefix` choose.
pub(crate) struct Selection<'a> {
    shards: &'a [ShardId],
    shard_count: u32,
    prefixes: &'a [String],
}

impl<'a> Selection<'a> {
    /// Builds the selection from `options`. Keys are assigned to shards by the shard count of the
    /// target `cluster`, because `--shard` names the shards that this cluster has lost. If
    /// `cluster` is `None`, only a dry run may use the export's shard count instead.
    pub(crate) fn new(
        options: &'a ImportOptions,
        cluster: Option<&ClusterLayout>,
        origins: &[Origin],
    ) -> Result<Self, String> {
        let exported = origins.last().filter(|_| options.dry_run);
        let layout = cluster.or(exported.map(|it| &it.layout));
        let shard_count = match layout {
            Some(layout) => layout.shard_count.max(1),
            None if options.shards.is_empty() => 1,
            None => return Err("--shard needs a node that responds, and the grant monitor".into()),
        };
        if let Some(unknown) = options.shards.iter().find(|it| it.0 >= shard_count) {
            let shards = pluralize(shard_count.into(), "shard");
            return Err(format!(
                "there is no shard {unknown}: the cluster has {shards}, from s0 on"
            ));
        }
        Ok(Self {
            shards: &options.shards,
            shard_count,
            prefixes: &options.prefixes,
        })
    }

    pub(crate) fn contains(&self, key: &str) -> bool {
        let has_prefix = || self.prefixes.iter().any(|it| key.starts_with(it));
        let shard = || shard_of(slot_of_str(key), self.shard_count);
        (self.prefixes.is_empty() || has_prefix())
            && (self.shards.is_empty() || self.shards.contains(&shard()))
    }
}
