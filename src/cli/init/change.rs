//! `causet node` and `causet region`: add or remove nodes and regions in the files of `causet init`
//! (ADR 72).
//!
//! A command first makes a [`Change`] from the present `causet.toml`, and checks that it strands no
//! job. It then brings each file up to date, `causet.toml` last, so that an interrupted command can
//! be repeated. No command changes the running cluster. It prints the steps that do.

mod config_edit;
mod folder;
mod jobs;
mod steps;

use std::process::ExitCode;

use self::folder::{Folder, Updates};
use self::jobs::ClusterProbe;
use super::plan::CONFIG_FILE;
use crate::cli::node_args::NodeArgs;
use crate::cli::variables::Variables;
use crate::cli::{FAILED, USAGE_ERROR, block_on, fail, succeed};
use crate::config::Regions;
use crate::core::id::{Address, Zone};
use crate::prose::short_list;

/// The advice for the removal of a node or a region that `causet.toml` does not list.
const AFTER_REMOVAL: &str = "\
If `causet status` still lists a removed node, finish the removal: bring the changed files to the
nodes and to HAProxy, stop that node, and run `causet forget` with its address.
";

/// Add or remove a node in the files that `causet init` has written
///
/// Run it in the directory of `causet init`. It updates causet.toml, the certificate and the
/// region's HAProxy file, and keeps your edits. It then prints the remaining steps. No running node
/// needs a restart.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  causet node add east=east-3\n  causet node remove east-1")]
#[expect(clippy::doc_markdown, reason = "clap prints this comment as it is")]
pub(crate) struct NodeChangeArgs {
    #[command(subcommand)]
    action: NodeAction,
    /// Print the changes and the steps, and write nothing
    #[arg(long, global = true)]
    dry_run: bool,
}

#[derive(Debug, clap::Subcommand)]
enum NodeAction {
    /// Add nodes to a region
    Add {
        /// The region and its new nodes, each a host with an optional port
        #[arg(value_name = "REGION=HOST,…")]
        nodes: String,
    },
    /// Remove a node from its region
    Remove {
        /// The node, as causet.toml lists it
        #[arg(value_name = "HOST")]
        host: String,
    },
}

/// Add or remove a region in the files that `causet init` has written
///
/// Run it in the directory of `causet init`. It updates causet.toml, the certificate and the
/// HAProxy files, and keeps your edits. It then prints the remaining steps. No running node needs a
/// restart. The command first asks the nodes in causet.toml whether the change would strand jobs.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  causet region add north=north-1,north-2\n  causet region remove east --successor west"
)]
#[expect(clippy::doc_markdown, reason = "clap prints this comment as it is")]
pub(crate) struct RegionChangeArgs {
    #[command(subcommand)]
    action: RegionAction,
    /// Print the changes and the steps, and write nothing
    #[arg(long, global = true)]
    dry_run: bool,
    /// Do not look for jobs in the running cluster
    #[arg(long, global = true)]
    force: bool,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Debug, clap::Subcommand)]
enum RegionAction {
    /// Add a region, with a database for its jobs
    Add {
        /// The region and its nodes, each a host with an optional port
        #[arg(value_name = "NAME=HOST,…")]
        region: String,
    },
    /// Remove a region and its nodes
    Remove {
        /// The region
        #[arg(value_name = "NAME")]
        region: Zone,
        /// The region that takes over its jobs and global keys for good
        #[arg(long, value_name = "NAME")]
        successor: Option<Zone>,
    },
}

/// Nodes that join or leave one region.
#[derive(Debug)]
struct Change {
    region: Zone,
    nodes: Vec<Address>,
    kind: ChangeKind,
}

#[derive(Debug)]
enum ChangeKind {
    AddNodes,
    RemoveNodes,
    /// `queue` is the database of the region's jobs, if it has one.
    AddRegion {
        queue: Option<u8>,
    },
    RemoveRegion {
        successor: Option<Zone>,
    },
}

/// The reason why a command has ended early.
#[derive(Debug)]
enum Stop {
    /// The files already lack what was to be removed.
    NothingToDo(String),
    Usage(String),
    Failed(String),
}

pub(crate) fn node(args: &NodeChangeArgs) -> ExitCode {
    run(args.dry_run, |folder| match &args.action {
        NodeAction::Add { nodes } => add_nodes(folder, nodes),
        NodeAction::Remove { host } => remove_node(folder, host),
    })
}

pub(crate) fn region(args: &RegionChangeArgs, variables: &Variables) -> ExitCode {
    run(args.dry_run, |folder| {
        let probe = ClusterProbe {
            folder,
            node: (!args.force).then_some(&args.node),
            variables,
        };
        match &args.action {
            RegionAction::Add { region } => block_on(add_region(&probe, region)),
            RegionAction::Remove { region, successor } => {
                block_on(remove_region(&probe, region, successor.as_ref()))
            }
        }
    })
}

fn run(is_dry: bool, plan: impl FnOnce(&Folder) -> Result<Change, Stop>) -> ExitCode {
    let carry_out = || {
        let folder = Folder::open().map_err(Stop::Failed)?;
        let change = plan(&folder)?;
        let updates = Updates::of(&folder, &change)?;
        if !is_dry {
            updates.write().map_err(Stop::Failed)?;
        }
        Ok(updates.describe(is_dry) + &steps::text(&change, &updates))
    };
    match carry_out() {
        Ok(text) | Err(Stop::NothingToDo(text)) => succeed(&text),
        Err(Stop::Usage(reason)) => fail(USAGE_ERROR, &reason),
        Err(Stop::Failed(reason)) => fail(FAILED, &reason),
    }
}

/// Parses `REGION=HOST,…`, and checks that no other region has one of these nodes.
fn parse_nodes(listed: &Regions, argument: &str) -> Result<(Zone, Vec<Address>), Stop> {
    let expected = || Stop::Usage("expected REGION=HOST,…, such as east=east-3".to_owned());
    let (name, nodes) = argument.split_once('=').ok_or_else(expected)?;
    let mut parsed = Regions::default();
    parsed.add(name, nodes).map_err(Stop::Usage)?;
    let (region, nodes) = parsed.iter().next().ok_or_else(expected)?;
    for node in nodes {
        if let Some(other) = listed.region_of(*node).filter(|it| *it != region) {
            return Err(Stop::Usage(format!("{node} is a node of {other}")));
        }
    }
    Ok((region.clone(), nodes.to_vec()))
}

fn add_nodes(folder: &Folder, argument: &str) -> Result<Change, Stop> {
    let (region, nodes) = parse_nodes(&folder.regions, argument)?;
    if folder.regions.nodes_of(&region).is_none() {
        return Err(Stop::Usage(format!(
            "{CONFIG_FILE} has only {}; `causet region add` adds a region",
            folder.region_names()
        )));
    }
    Ok(Change {
        region,
        nodes,
        kind: ChangeKind::AddNodes,
    })
}

fn remove_node(folder: &Folder, host: &str) -> Result<Change, Stop> {
    let regions = &folder.regions;
    let named = Regions::parse_node(host.split_once('=').map_or(host, |it| it.1));
    let named = named.map_err(Stop::Usage)?;
    // No two nodes share a host, so the port may be left out.
    let found = regions.iter().find_map(|(region, nodes)| {
        let node = nodes.iter().find(|it| it.host() == named.host())?;
        Some((region, *node, nodes.len()))
    });
    match found {
        None => Err(Stop::NothingToDo(format!(
            "Nothing to change: {CONFIG_FILE} has no node {}, only {}.\n{AFTER_REMOVAL}",
            named.host(),
            short_list(regions.nodes().map(Address::host))
        ))),
        Some((region, node, 1)) => Err(Stop::Failed(format!(
            "{node} is the last node of {region}; add another first, or use `causet region remove`"
        ))),
        Some((region, node, _)) => Ok(Change {
            region: region.clone(),
            nodes: vec![node],
            kind: ChangeKind::RemoveNodes,
        }),
    }
}

async fn add_region(probe: &ClusterProbe<'_>, argument: &str) -> Result<Change, Stop> {
    let folder = probe.folder;
    let (region, nodes) = parse_nodes(&folder.regions, argument)?;
    let queue = match folder.regions.nodes_of(&region) {
        Some(listed) if nodes.iter().all(|it| listed.contains(it)) => None,
        Some(_) => {
            return Err(Stop::Usage(format!(
                "{region} exists; `causet node add` adds nodes to it"
            )));
        }
        None if folder.queues_of(&region).is_empty() => Some(probe.unused_database().await?),
        None => None,
    };
    if let [(only, _)] = folder.regions.iter().collect::<Vec<_>>()[..]
        && *only != region
    {
        probe.check_jobs_have_roles(only).await?;
    }
    let queue = queue.or(folder.queues_of(&region).first().copied());
    Ok(Change {
        region,
        nodes,
        kind: ChangeKind::AddRegion { queue },
    })
}

async fn remove_region(
    probe: &ClusterProbe<'_>,
    region: &Zone,
    successor: Option<&Zone>,
) -> Result<Change, Stop> {
    let folder = probe.folder;
    let Some(nodes) = folder.regions.nodes_of(region) else {
        return Err(Stop::NothingToDo(format!(
            "Nothing to change: {CONFIG_FILE} has no region {region}, only {}.\n{AFTER_REMOVAL}",
            folder.region_names()
        )));
    };
    let listed = folder.regions.iter().map(|it| it.0);
    let others: Vec<_> = listed.filter(|it| *it != region).collect();
    match (successor, others.first()) {
        (_, None) => return Err(Stop::Failed(format!("{region} is the only region"))),
        (Some(named), _) if !others.contains(&named) => {
            let others = short_list(others);
            return Err(Stop::Usage(format!(
                "--successor: expected one of {others}"
            )));
        }
        (Some(_), _) => {}
        (None, Some(other)) if folder.serves_global_keys(region) => {
            return Err(Stop::Failed(format!(
                "{region} serves the global keys; name the region that takes them over, as by \
                 --successor {other}"
            )));
        }
        (None, Some(other)) => probe.check_drained(region, other).await?,
    }
    Ok(Change {
        region: region.clone(),
        nodes: nodes.to_vec(),
        kind: ChangeKind::RemoveRegion {
            successor: successor.cloned(),
        },
    })
}
