//! Tells where an export comes from, and how the target cluster differs from the exported cluster.

use crate::prose::pluralize;
use crate::terminal::progress::KeyCounter;
use crate::tools::admin::ClusterLayout;
use crate::tools::export_format::Origin;

/// Prints where each export comes from, and warns if the export's shard count or cluster name
/// differs from `cluster`. `cluster` is `None` if the node did not report its shard count and
/// cluster name.
pub(crate) fn print_comparison(origins: &[Origin], cluster: Option<&ClusterLayout>) {
    for line in origins.iter().flat_map(|it| comparison(it, cluster)) {
        KeyCounter::overwrite(&line.replace(char::is_control, " "));
    }
}

fn comparison(origin: &Origin, cluster: Option<&ClusterLayout>) -> Vec<String> {
    let count = origin.layout.shard_count;
    let shards = pluralize(count.into(), "shard");
    let name = origin.layout.cluster_name.as_ref();
    let source = name.map_or("a cluster".to_owned(), |it| format!("the cluster {it:?}"));
    let time = &origin.time;
    let mut lines = vec![format!("exported at {time} from {source} with {shards}")];
    lines.extend(origin.scope.description());
    let Some(cluster) = cluster else {
        lines.push("the cluster is not compared with it, which needs the grant monitor".to_owned());
        return lines;
    };
    if cluster.shard_count != count {
        lines.push(format!(
            "warning: the export has {shards}, and this cluster has {}; to have the same, run: \
             causet reshard {count}",
            cluster.shard_count
        ));
    }
    if cluster.cluster_name.as_ref() != name {
        let own = cluster.cluster_name.as_ref();
        let own = own.map_or("reports no name".to_owned(), |it| format!("is {it:?}"));
        let flag = name.map_or("without --cluster-name".to_owned(), |it| {
            format!("with --cluster-name {it}")
        });
        lines.push(format!(
            "warning: this cluster {own}, unlike that of the export; check --node, or start the \
             nodes empty {flag}"
        ));
    }
    lines
}
