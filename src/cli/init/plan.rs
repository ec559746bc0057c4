//! The arguments of `causet init`, and the deployment that they describe.

use std::collections::BTreeSet;

use crate::config::Regions;
use crate::core::id::Zone;
use crate::security::directory::parse_host;

pub(super) const CONFIG_FILE: &str = "causet.toml";
pub(super) const CREDENTIALS_DIRECTORY: &str = "credentials";
pub(super) const APP_TOKEN_FILE: &str = "app.token";

/// The port on which the load balancer listens. It differs from Redis' default port, so that the
/// balancer can share a machine with a node, or with the Redis that the cluster replaces.
pub(super) const BALANCER_PORT: u16 = 6380;

pub(super) const CACHE_DATABASE: u8 = 1;

/// The databases for the regions' jobs, in the order in which they are given out. The later ones
/// count downwards, because applications and the manual take further databases from 4 upwards.
pub(super) const QUEUE_DATABASES: [u8; 13] = [2, 3, 15, 14, 13, 12, 11, 10, 9, 8, 7, 6, 5];

/// Write the files of a secured cluster that replaces Redis in one or more regions
///
/// The current directory gets causet.toml, the credentials, a token for the application, and a
/// configuration of HAProxy for each region. Nothing is overwritten. The command then prints what
/// to copy where, and the application's URLs.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example:\n  causet init --region east=east-1,east-2 --region west=west-1,west-2"
)]
#[expect(clippy::doc_markdown, reason = "clap prints this comment as it is")]
pub(crate) struct InitArgs {
    /// A region and its nodes, each a host with an optional port; repeat the flag for each region
    #[arg(long = "region", value_name = "NAME=HOST,…", required = true)]
    regions: Vec<String>,
    /// Name of the cluster, which keeps other clusters' nodes and data out [default: a random name]
    #[arg(long, value_name = "NAME")]
    cluster_name: Option<Zone>,
    /// Port for Redis clients at each node
    #[arg(long, value_name = "PORT", default_value_t = 6379, value_parser = clap::value_parser!(u16).range(1..))]
    redis_port: u16,
    /// Further host name for the certificate, such as that of a shared load balancer; repeat the
    /// flag or separate the hosts with commas
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',', value_parser = parse_host)]
    hosts: Vec<String>,
}

#[derive(Debug)]
pub(super) struct Deployment {
    pub(super) regions: Regions,
    pub(super) cluster_name: String,
    pub(super) redis_port: u16,
    /// The host names and IP addresses for which the TLS certificate is valid.
    pub(super) hosts: Vec<String>,
}

impl Deployment {
    /// Validates the arguments of `causet init`, and returns the deployment that they describe. An
    /// error is a usage error.
    pub(super) fn new(args: &InitArgs) -> Result<Self, String> {
        let regions = parse_regions(&args.regions).map_err(|it| format!("--region: {it}"))?;
        let hosts = hosts_of(&regions, args.redis_port).map_err(|it| format!("--region: {it}"))?;
        Ok(Self {
            regions,
            cluster_name: (args.cluster_name.as_ref()).map_or_else(random_name, Zone::to_string),
            redis_port: args.redis_port,
            hosts: hosts.into_iter().chain(args.hosts.clone()).collect(),
        })
    }

    /// Iterates over the regions, each with the number of the Redis database that holds the
    /// region's job queues.
    pub(super) fn queues(&self) -> impl Iterator<Item = (&Zone, u8)> {
        let names = self.regions.iter().map(|(name, _)| name);
        names.zip(QUEUE_DATABASES)
    }

    /// Returns the names of everything that `init` creates.
    pub(super) fn file_names(&self) -> Vec<String> {
        let common = [CONFIG_FILE, CREDENTIALS_DIRECTORY, APP_TOKEN_FILE].map(String::from);
        let balancers = self.regions.iter().map(|(name, _)| haproxy_file(name));
        common.into_iter().chain(balancers).collect()
    }
}

/// Returns the nodes' hosts as a certificate names them. Fails unless each node can have the port.
pub(super) fn hosts_of(regions: &Regions, redis_port: u16) -> Result<BTreeSet<String>, String> {
    let mut hosts = BTreeSet::new();
    for node in regions.nodes() {
        if node.port() == redis_port {
            return Err(format!(
                "{node} has the Redis port; give the port for HTTP and peers, or none"
            ));
        }
        let host = node.host();
        let host = parse_host(&host).map_err(|it| format!("{host}: {it}"))?;
        if let Some(host) = hosts.replace(host) {
            return Err(format!(
                "two nodes on {host} would need the same Redis port; on one machine, use \
                 127.0.0.2, 127.0.0.3 and so on, or `causet cluster`"
            ));
        }
    }
    Ok(hosts)
}

fn random_name() -> String {
    format!("cluster-{:08x}", rand::random::<u32>())
}

pub(super) fn haproxy_file(region: &Zone) -> String {
    format!("haproxy-{region}.cfg")
}

fn parse_regions(arguments: &[String]) -> Result<Regions, String> {
    let regions_max = QUEUE_DATABASES.len();
    if arguments.len() > regions_max {
        return Err(format!(
            "each region needs a database for its jobs, so there may be {regions_max} regions"
        ));
    }
    let mut regions = Regions::default();
    for argument in arguments {
        match argument.split_once('=') {
            Some((name, nodes)) if !nodes.contains('=') => regions.add(name, nodes)?,
            Some(_) => return Err("repeat the flag for each region".to_owned()),
            None => return Err("expected NAME=HOST,…, such as east=east-1,east-2".to_owned()),
        }
    }
    Ok(regions)
}
