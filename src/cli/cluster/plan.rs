//! Turns the arguments of `causet cluster` into a validated plan, and checks that its ports are
//! free.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::{secure, sites};
use crate::cli::settings::{PassedArgs, RawParser};
use crate::cli::variables::Variables;
use crate::config::{LogFormat, RawSetting, SettingSource, Settings, SettingsError, Unit};
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::id::{Address, Zone};
use crate::core::roles::Assignments;
use crate::core::sharding::map::{REPLICAS_MIN, ShardMap};
use crate::node::is_volume_entry;

/// The replica settings whose values `causet cluster` chooses itself. It passes the values as
/// flags, which override the environment variables that the replicas inherit.
const OVERRIDDEN_SETTINGS: [&str; 15] = [
    "redis-sessions",
    "redis-port",
    "redis-sentinel-port",
    "redis-site",
    "redis-global",
    "redis-home",
    "redis-global-site",
    "evict",
    "socket-address",
    "view",
    "listen",
    "log",
    "log-format",
    "shard-count",
    "data-dir",
];

/// The maximum number of replicas. The documented time bounds apply only up to this cluster size.
const NODES_MAX: u64 = 12;

const DEMO_REPLICAS: u16 = 3;
/// The maximum number of ports that the demo tries while it looks for free ports.
const PORTS_TRIED: u16 = 300;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "All variables of `causet replica` apply to every replica, except SOCKET_ADDRESS, VIEW, CAUSET_LISTEN and CAUSET_CONFIG. For TLS and tokens, use --secure instead of their variables."
)]
pub(crate) struct ClusterArgs {
    #[arg(long, value_name = "NUMBER", value_parser = RawParser("nodes"), help = "Number of replicas, 1 to 12 [env: CAUSET_NODES] [default: as many as --data-dir has, else 2 for each of several sites, else 3]")]
    nodes: Option<RawSetting>,
    #[arg(long, value_name = "NUMBER", value_parser = RawParser("shards"), help = "Number of shards; each needs at least two replicas [env: SHARD_COUNT] [default: not sharded]")]
    shards: Option<RawSetting>,
    #[arg(long, value_name = "PORT", value_parser = RawParser("base-port"), help = "Port of the first replica; each further replica uses the next higher port [env: CAUSET_BASE_PORT] [default: 8090]")]
    base_port: Option<RawSetting>,
    #[arg(long, value_name = "DIR", value_parser = RawParser("data-dir"), help = "Directory in which the replicas keep their data between runs [env: CAUSET_DATA_DIR] [default: none, data is kept in memory]")]
    data_dir: Option<RawSetting>,
    #[arg(long, value_name = "PREFIX", value_parser = RawParser("evict"), help = "Prefix of the keys that the cluster may delete for room; may be repeated [env: CAUSET_EVICT] [default: none]")]
    evict: Vec<RawSetting>,
    #[arg(long, value_name = "PORT", value_parser = RawParser("redis-port"), help = "Redis port of the first replica, such as 6379; each further replica uses the next higher port [env: CAUSET_REDIS_PORT] [default: off]")]
    redis_port: Option<RawSetting>,
    #[arg(long, value_name = "PORT", value_parser = RawParser("redis-sentinel-port"), help = "Sentinel's port of the first replica, such as 26379; each further replica uses the next higher port [env: CAUSET_REDIS_SENTINEL_PORT] [default: off]")]
    redis_sentinel_port: Option<RawSetting>,
    #[arg(long, value_name = "NAME,…", value_parser = RawParser("redis-site"), help = "Sites among which the replicas are divided, such as east,west; the Redis ports of a site behave like one Redis [env: CAUSET_REDIS_SITE] [default: one site, named default]")]
    redis_site: Vec<RawSetting>,
    #[arg(long, value_name = "PREFIX", value_parser = RawParser("redis-global"), help = "Prefix of the keys, such as redis/0/global:, whose commands run at one node for all sites; may be repeated [env: CAUSET_REDIS_GLOBAL] [default: none]")]
    redis_global: Vec<RawSetting>,
    #[arg(long, value_name = "NAME", value_parser = RawParser("redis-global-site"), help = "Site that serves the global keys [env: CAUSET_REDIS_GLOBAL_SITE] [default: the first site]")]
    redis_global_site: Option<RawSetting>,
    #[arg(long, value_name = "SITE=PREFIX", value_parser = RawParser("redis-home"), help = "Site and prefix of job queues, such as east=redis/2/; may be repeated [env: CAUSET_REDIS_HOME] [default: none]")]
    redis_home: Vec<RawSetting>,
    #[arg(long, value_name = "PREFIX", value_parser = RawParser("redis-sessions"), help = "Prefix of the keys, such as redis/0/, that are evicted for room but merge like sessions; may be repeated [env: CAUSET_REDIS_SESSIONS] [default: none]")]
    redis_sessions: Vec<RawSetting>,
    #[arg(long, value_name = "FILTER", value_parser = RawParser("log"), help = "Log filter of the replicas; see `causet replica --help` [env: CAUSET_LOG]")]
    log: Option<RawSetting>,
    #[arg(long, value_name = "text|json", value_parser = RawParser("log-format"), help = "Form of the replicas' merged log [env: CAUSET_LOG_FORMAT] [default: text]")]
    log_format: Option<RawSetting>,
    #[arg(
        long,
        help = "Use encrypted links, HTTPS and tokens; the credentials are created in --data-dir, else in a temporary directory"
    )]
    pub(super) secure: bool,
    #[command(flatten)]
    passed: PassedArgs,
}

impl ClusterArgs {
    /// Returns these arguments, with each missing flag taken from its environment variable.
    fn with_variables(&self, variables: &Variables) -> Self {
        let evict = RawSetting::joined(&self.evict);
        let redis_site = RawSetting::joined(&self.redis_site);
        let redis_global = RawSetting::joined(&self.redis_global);
        let redis_home = RawSetting::joined(&self.redis_home);
        let redis_sessions = RawSetting::joined(&self.redis_sessions);
        Self {
            evict: Vec::from_iter(variables.flag_or(evict.as_ref(), "evict", "CAUSET_EVICT")),
            redis_port: variables.flag_or(
                self.redis_port.as_ref(),
                "redis-port",
                "CAUSET_REDIS_PORT",
            ),
            redis_sentinel_port: variables.flag_or(
                self.redis_sentinel_port.as_ref(),
                "redis-sentinel-port",
                "CAUSET_REDIS_SENTINEL_PORT",
            ),
            redis_site: Vec::from_iter(variables.flag_or(
                redis_site.as_ref(),
                "redis-site",
                "CAUSET_REDIS_SITE",
            )),
            redis_global: Vec::from_iter(variables.flag_or(
                redis_global.as_ref(),
                "redis-global",
                "CAUSET_REDIS_GLOBAL",
            )),
            redis_home: Vec::from_iter(variables.flag_or(
                redis_home.as_ref(),
                "redis-home",
                "CAUSET_REDIS_HOME",
            )),
            redis_sessions: Vec::from_iter(variables.flag_or(
                redis_sessions.as_ref(),
                "redis-sessions",
                "CAUSET_REDIS_SESSIONS",
            )),
            redis_global_site: variables.flag_or(
                self.redis_global_site.as_ref(),
                "redis-global-site",
                "CAUSET_REDIS_GLOBAL_SITE",
            ),
            nodes: variables.flag_or(self.nodes.as_ref(), "nodes", "CAUSET_NODES"),
            shards: variables.flag_or(self.shards.as_ref(), "shards", "SHARD_COUNT"),
            base_port: variables.flag_or(self.base_port.as_ref(), "base-port", "CAUSET_BASE_PORT"),
            data_dir: variables.flag_or(self.data_dir.as_ref(), "data-dir", "CAUSET_DATA_DIR"),
            log: variables.flag_or(self.log.as_ref(), "log", "CAUSET_LOG"),
            log_format: variables.flag_or(
                self.log_format.as_ref(),
                "log-format",
                "CAUSET_LOG_FORMAT",
            ),
            secure: self.secure,
            passed: self.passed.clone(),
        }
    }

    /// Returns the number of replicas that last used the data directory, or `None` if none did. The
    /// count is the highest replica number in the names of the subdirectories.
    fn previous_node_count(&self) -> Option<u64> {
        let parent = Path::new(&self.data_dir.as_ref()?.text);
        (1..=NODES_MAX).rfind(|number| parent.join(format!("{DIRECTORY_PREFIX}{number}")).exists())
    }

    /// Parses the site names of `--redis-site`. The environment variables must already be merged
    /// into these arguments.
    fn sites(&self) -> Result<Vec<Zone>, SettingsError> {
        self.redis_site.first().map_or(Ok(Vec::new()), sites::parse)
    }

    /// Returns the ports of all replicas.
    fn ports(&self) -> Result<Range<u16>, SettingsError> {
        let nodes = self
            .nodes
            .as_ref()
            .map(|raw| raw.number(Unit::Count("replicas"), &(1..=NODES_MAX)));
        let site_count = self.sites()?.len() as u64;
        let default = (site_count * sites::NODES_PER_SITE).clamp(3, NODES_MAX);
        let nodes = nodes
            .transpose()?
            .or_else(|| self.previous_node_count())
            .unwrap_or(default);
        if let Some(raw) = self.redis_site.first().filter(|_| site_count > nodes) {
            let problem = format!("names {site_count} sites, but --nodes is {nodes}");
            return Err(raw.invalid(&raw.text, problem, "a replica for each site"));
        }
        let bases = 1..=u64::from(u16::MAX) - NODES_MAX;
        let base = self
            .base_port
            .as_ref()
            .map(|raw| raw.number(Unit::Count("a port"), &bases));
        let base = base.transpose()?.unwrap_or(8090);
        // The bounds above ensure that both ends fit in a `u16`.
        let port = |port| u16::try_from(port).unwrap_or(u16::MAX);
        Ok(port(base)..port(base + nodes))
    }

    /// Returns the replicas' `shard-count` setting. Fails if `nodes` replicas are too few for it.
    fn shard_count(&self, nodes: usize) -> Result<Option<RawSetting>, SettingsError> {
        let Some(raw) = &self.shards else {
            return Ok(None);
        };
        let bounds = 1..=NODES_MAX / REPLICAS_MIN as u64;
        let shards = raw.number(Unit::Count("shards"), &bounds)?;
        let needed = shards * REPLICAS_MIN as u64;
        if needed > nodes as u64 {
            let problem = format!("shards need two replicas each, and there are {nodes}");
            let expected = format!("--nodes {needed} or more");
            return Err(raw.invalid(&raw.text, problem, expected));
        }
        Ok(Some(RawSetting {
            flag: "shard-count",
            ..raw.clone()
        }))
    }
}

/// The description of a local cluster to start.
#[derive(Debug)]
pub(super) struct ClusterPlan {
    /// The address of each replica, all on 127.0.0.1.
    pub(super) addresses: Vec<Address>,
    /// The parent directory of the replicas' data directories, or `None` to keep all data in
    /// memory.
    pub(super) data_dir: Option<PathBuf>,
    /// The prefixes of the keys that the replicas may evict when their stores are full.
    pub(super) evictable: KeyPrefixes,
    /// The Redis port of each replica; empty if they have none.
    pub(super) redis_ports: Vec<u16>,
    /// The Redis Sentinel port of each replica; empty if they have none.
    pub(super) sentinel_ports: Vec<u16>,
    /// The Redis site (region name) of each replica; empty without `--redis-site`.
    pub(super) redis_sites: Vec<Zone>,
    /// The key prefixes whose Redis commands run at one node for all sites (`redis-global`).
    pub(super) redis_global: KeyPrefixes,
    /// The key prefixes whose Redis commands run in one particular site (`redis-home`).
    pub(super) redis_home: Assignments,
    /// The site that serves the global keys; `None` without Redis ports.
    pub(super) redis_global_site: Option<Zone>,
    /// The prefixes of the Redis keys that hold login sessions (`redis-sessions`).
    pub(super) redis_sessions: KeyPrefixes,
    /// Other flags that the user gave, which are passed unchanged to every replica.
    pub(super) passed: Vec<RawSetting>,
    /// The replicas' log filter, or `None` for the default.
    pub(super) log: Option<String>,
    /// The form of the replicas' logs and of the merged log.
    pub(super) log_format: LogFormat,
    /// The initial shard map.
    pub(super) map: ShardMap,
    /// True for `causet demo`, whose replicas inherit no settings from the environment.
    pub(super) is_demo: bool,
    /// The credential files of a cluster that runs with `--secure`. `None` if that flag is absent,
    /// or if the files have not been created yet.
    pub(super) credentials: Option<secure::Credentials>,
}

/// The error for a port that a replica needs but cannot bind. No replica has been started yet.
#[derive(Debug, thiserror::Error)]
#[error("TCP port {} of {} cannot be used: {error}; stop the program that uses it, or choose other ports with --{flag}", address.port(), address.ip())]
pub(super) struct PortInUse {
    address: SocketAddr,
    error: std::io::Error,
    flag: &'static str,
}

/// Returns the name of the data directory of the replica with this zero-based index.
pub(super) fn directory_name(index: usize) -> String {
    format!("{DIRECTORY_PREFIX}{}", index + 1)
}

const DIRECTORY_PREFIX: &str = "replica-";

/// Fails if the data directory holds unrelated files. This keeps the replicas from writing into a
/// directory that the user named by mistake.
fn check_data_dir(raw: &RawSetting) -> Result<(), SettingsError> {
    let entries = fs::read_dir(&raw.text).into_iter().flatten().flatten();
    let mut names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let is_foreign = |name: &String| {
        !name.starts_with(DIRECTORY_PREFIX)
            && name != secure::DIRECTORY_NAME
            && !is_volume_entry(name)
    };
    names.find(is_foreign).map_or(Ok(()), |found| {
        let problem = format!("contains {found:?}");
        let expected = "an empty directory, a new one, or one that this command created";
        Err(raw.invalid(&raw.text, problem, expected))
    })
}

/// Returns consecutive ports starting at `first`, one for each replica. Fails if these ports
/// overlap the replicas' `http` ports or exceed 65535.
fn redis_ports(raw: &RawSetting, first: u16, http: &Range<u16>) -> Result<Vec<u16>, SettingsError> {
    let ports: Vec<u16> = (first..=u16::MAX).take(http.len()).collect();
    if ports.len() < http.len() || ports.iter().any(|port| http.contains(port)) {
        let problem = format!("leaves no room for {} consecutive ports", http.len());
        return Err(raw.invalid(
            &raw.text,
            problem,
            "a port apart from --base-port, such as 6379",
        ));
    }
    Ok(ports)
}

impl ClusterPlan {
    /// Builds the plan. The replicas' settings are validated here, so that an error is reported
    /// once and not by every replica.
    pub(super) fn new(args: &ClusterArgs, variables: &Variables) -> Result<Self, SettingsError> {
        let args = &args.with_variables(variables);
        let sockets = args
            .ports()?
            .map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let addresses: Vec<Address> = sockets
            .filter_map(|socket| socket.try_into().ok())
            .collect();
        debug_assert!(
            !addresses.is_empty(),
            "a loopback socket address is always a valid address"
        );
        let mut plan = Self {
            redis_sites: sites::assign(&args.sites()?, addresses.len()),
            passed: args.passed.0.clone(),
            addresses,
            data_dir: None,
            evictable: KeyPrefixes::default(),
            redis_ports: Vec::new(),
            sentinel_ports: Vec::new(),
            redis_global: KeyPrefixes::default(),
            redis_home: Assignments::default(),
            redis_global_site: None,
            redis_sessions: KeyPrefixes::default(),
            log: args.log.as_ref().map(|raw| raw.text.clone()),
            log_format: LogFormat::Text,
            map: ShardMap::unsharded(),
            is_demo: false,
            credentials: None,
        };
        let shards = args.shard_count(plan.addresses.len())?;
        let settings = Settings::validated(&plan.replica_settings(args, shards, variables))?;
        if let Some(raw) = &args.data_dir {
            check_data_dir(raw)?;
        }
        plan.log_format = settings.log_format;
        plan.evictable = settings.evict.clone();
        plan.redis_global = settings.redis_global.clone();
        plan.redis_home = settings.redis_home.clone();
        plan.redis_sessions = settings.redis_sessions.clone();
        if let Some((raw, first)) = args.redis_port.as_ref().zip(settings.redis_port) {
            plan.redis_ports = redis_ports(raw, first, &args.ports()?)?;
            let given = args.redis_global_site.as_ref();
            plan.redis_global_site = Some(sites::global(given, &args.sites()?)?);
        }
        if let Some((raw, first)) = args
            .redis_sentinel_port
            .as_ref()
            .zip(settings.redis_sentinel_port)
        {
            plan.sentinel_ports = redis_ports(raw, first, &args.ports()?)?;
        }
        plan.data_dir.clone_from(&settings.storage.data_dir);
        if let Ok(map) = settings.shard_map() {
            plan.map = map;
        }
        Ok(plan)
    }

    /// Returns the demo's plan: three replicas that log only errors. Their ports start at
    /// `base_port`. If that is `None`, the plan uses any free ports.
    pub(super) fn for_demo(base_port: Option<u16>) -> Result<Self, PortInUse> {
        // Pick ports below the operating system's ephemeral port range. The first port is random,
        // so that concurrent demos are unlikely to try the same ports.
        let first = rand::random_range(10_000..28_000);
        let tried = base_port.map_or(first..first + PORTS_TRIED, |base| base..base + 1);
        let mut last = None;
        for base in tried.step_by(DEMO_REPLICAS.into()) {
            let ports = base..base.saturating_add(DEMO_REPLICAS);
            let sockets = ports.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
            let plan = Self {
                addresses: sockets
                    .filter_map(|socket| socket.try_into().ok())
                    .collect(),
                data_dir: None,
                evictable: KeyPrefixes::default(),
                redis_ports: Vec::new(),
                sentinel_ports: Vec::new(),
                redis_sites: Vec::new(),
                passed: Vec::new(),
                redis_global: KeyPrefixes::default(),
                redis_home: Assignments::default(),
                redis_global_site: None,
                redis_sessions: KeyPrefixes::default(),
                log: Some("error".to_owned()),
                log_format: LogFormat::Text,
                map: ShardMap::unsharded(),
                is_demo: true,
                credentials: None,
            };
            match plan.check_ports() {
                Ok(()) => return Ok(plan),
                Err(error) => last = Some(error),
            }
        }
        Err(last.expect("at least one base port was tried"))
    }

    /// Returns the unparsed settings of the first replica. The caller validates only these
    /// settings, because the other replicas differ only in their address, site and data directory.
    fn replica_settings(
        &self,
        args: &ClusterArgs,
        shards: Option<RawSetting>,
        variables: &Variables,
    ) -> Vec<RawSetting> {
        let chosen = |flag, text: &str| RawSetting::new(flag, SettingSource::Flag(flag), text);
        let mut raw = vec![
            chosen("socket-address", &self.addresses[0].to_string()),
            chosen("view", &self.view()),
        ];
        raw.extend(args.log.clone());
        raw.extend(args.log_format.clone());
        raw.extend(args.data_dir.clone());
        raw.extend(args.evict.clone());
        raw.extend(args.redis_port.clone());
        let site = self.redis_sites.first();
        raw.extend(site.map(|it| chosen("redis-site", &it.to_string())));
        raw.extend(self.passed.clone());
        raw.extend(args.redis_sentinel_port.clone());
        raw.extend(args.redis_global.clone());
        raw.extend(args.redis_home.clone());
        raw.extend(args.redis_sessions.clone());
        raw.extend(shards);
        raw.extend(
            variables
                .settings()
                .filter(|text| !OVERRIDDEN_SETTINGS.contains(&text.flag))
                .filter(|text| !(args.secure && secure::SETTINGS.contains(&text.flag))),
        );
        raw
    }

    /// Returns the URL at which clients reach the replica at `address`.
    pub(super) fn url(&self, address: Address) -> String {
        match self.credentials {
            Some(_) => format!("https://{address}"),
            None => format!("http://{address}"),
        }
    }

    /// Returns the replicas' addresses as a comma-separated list, the format of the `VIEW` setting.
    pub(super) fn view(&self) -> String {
        let texts: Vec<String> = self.addresses.iter().map(ToString::to_string).collect();
        texts.join(",")
    }

    /// Checks that all ports are free, by binding and releasing them.
    pub(super) fn check_ports(&self) -> Result<(), PortInUse> {
        let mut held = Vec::new();
        let http = self.addresses.iter().map(|it| (it.port(), "base-port"));
        let redis = self.redis_ports.iter().map(|port| (*port, "redis-port"));
        let sentinel = self
            .sentinel_ports
            .iter()
            .map(|port| (*port, "redis-sentinel-port"));
        for (port, flag) in http.chain(redis).chain(sentinel) {
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
            held.push(TcpListener::bind(address).map_err(|error| PortInUse {
                address,
                error,
                flag,
            })?);
        }
        Ok(())
    }
}
