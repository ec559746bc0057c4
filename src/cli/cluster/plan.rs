//! What to start: the addresses, and whether their ports are free.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::cli::settings::Text;
use crate::cli::variables::Variables;
use crate::config::{RawSetting, SettingSource, Settings, SettingsError, Unit};
use crate::core::id::Address;
use crate::core::sharding::map::{REPLICAS_MIN, ShardMap};

/// Settings of replicas that this command has its own options for, or chooses itself.
const GIVEN: [&str; 6] = [
    "socket-address",
    "view",
    "listen",
    "log",
    "shard-count",
    "data-dir",
];

/// Larger clusters than this are beyond the times that the contract states.
const NODES_MAX: u64 = 12;

const DEMO_REPLICAS: u16 = 3;
/// How many ports the demo looks at, at most.
const PORTS_TRIED: u16 = 300;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "All variables of `causet replica` but SOCKET_ADDRESS, VIEW and CAUSET_LISTEN apply to every replica."
)]
pub(crate) struct ClusterArgs {
    #[arg(long, value_name = "NUMBER", value_parser = Text("nodes"), help = "How many replicas, 1 to 12 [env: CAUSET_NODES] [default: as many as --data-dir has, else 3]")]
    nodes: Option<RawSetting>,
    #[arg(long, value_name = "NUMBER", value_parser = Text("shards"), help = "Into how many shards the keys are divided, each kept by at least two replicas [env: SHARD_COUNT] [default: not sharded]")]
    shards: Option<RawSetting>,
    #[arg(long, value_name = "PORT", value_parser = Text("base-port"), help = "Port of the first replica, TCP and UDP; the others have the ports after it [env: CAUSET_BASE_PORT] [default: 8090]")]
    base_port: Option<RawSetting>,
    #[arg(long, value_name = "DIR", value_parser = Text("data-dir"), help = "Directory in which the replicas keep what they have, until this command runs again [env: CAUSET_DATA_DIR] [default: none, all is in memory]")]
    data_dir: Option<RawSetting>,
    #[arg(long, value_name = "FILTER", value_parser = Text("log"), help = "What the replicas log; see `causet replica --help` [env: CAUSET_LOG]")]
    log: Option<RawSetting>,
}

impl ClusterArgs {
    /// These flags, and the variables of those that were not given.
    fn or(&self, variables: &Variables) -> Self {
        Self {
            nodes: variables.flag_or(self.nodes.as_ref(), "nodes", "CAUSET_NODES"),
            shards: variables.flag_or(self.shards.as_ref(), "shards", "SHARD_COUNT"),
            base_port: variables.flag_or(self.base_port.as_ref(), "base-port", "CAUSET_BASE_PORT"),
            data_dir: variables.flag_or(self.data_dir.as_ref(), "data-dir", "CAUSET_DATA_DIR"),
            log: variables.flag_or(self.log.as_ref(), "log", "CAUSET_LOG"),
        }
    }

    /// How many replicas have used the data directory, by the last one's.
    fn nodes_before(&self) -> Option<u64> {
        let all = Path::new(&self.data_dir.as_ref()?.text);
        (1..=NODES_MAX).rfind(|number| all.join(format!("{REPLICA}{number}")).exists())
    }

    /// The ports of all replicas.
    fn ports(&self) -> Result<Range<u16>, SettingsError> {
        let nodes = self
            .nodes
            .as_ref()
            .map(|given| given.number(Unit::Count("replicas"), &(1..=NODES_MAX)));
        let nodes = nodes
            .transpose()?
            .or_else(|| self.nodes_before())
            .unwrap_or(3);
        let bases = 1..=u64::from(u16::MAX) - NODES_MAX;
        let base = self
            .base_port
            .as_ref()
            .map(|given| given.number(Unit::Count("a port"), &bases));
        let base = base.transpose()?.unwrap_or(8090);
        // Both fit: their bounds say so.
        let port = |port| u16::try_from(port).unwrap_or(u16::MAX);
        Ok(port(base)..port(base + nodes))
    }

    /// What the replicas are told of shards, if they can keep so many.
    fn shard_count(&self, nodes: usize) -> Result<Option<RawSetting>, SettingsError> {
        let Some(given) = &self.shards else {
            return Ok(None);
        };
        let bounds = 1..=NODES_MAX / REPLICAS_MIN as u64;
        let shards = given.number(Unit::Count("shards"), &bounds)?;
        let needed = shards * REPLICAS_MIN as u64;
        if needed > nodes as u64 {
            let problem = format!("shards need two replicas each, and there are {nodes}");
            let expected = format!("--nodes {needed} or more");
            return Err(given.invalid(&given.text, problem, expected));
        }
        Ok(Some(RawSetting {
            flag: "shard-count",
            ..given.clone()
        }))
    }
}

/// A cluster to be.
#[derive(Debug)]
pub(super) struct Plan {
    /// One replica at each, all at 127.0.0.1.
    pub(super) addresses: Vec<Address>,
    /// Where they keep what they have, each in a directory of its own; in memory alone if not given.
    pub(super) data_dir: Option<PathBuf>,
    /// The filter of their logs, where one is given.
    pub(super) log: Option<String>,
    /// What the replicas are told of shards.
    pub(super) map: ShardMap,
    /// Whether no variable of this process is to reach them.
    pub(super) is_demo: bool,
}

/// Some other program has a port that a replica needs; nothing was started.
#[derive(Debug, thiserror::Error)]
#[error("{protocol} port {} of {} cannot be used: {error}; stop what uses it or choose others by --base-port", address.port(), address.ip())]
pub(super) struct PortInUse {
    protocol: &'static str,
    address: SocketAddr,
    error: std::io::Error,
}

/// The name of a replica's directory, by its place.
pub(super) fn directory_name(place: usize) -> String {
    format!("{REPLICA}{}", place + 1)
}

const REPLICA: &str = "replica-";

/// Another directory that somebody has named by mistake stays as it is.
fn check_data_dir(given: &RawSetting) -> Result<(), SettingsError> {
    let entries = fs::read_dir(&given.text).into_iter().flatten().flatten();
    let mut names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let is_foreign = |name: &String| !name.starts_with(REPLICA) && name != "lost+found";
    names.find(is_foreign).map_or(Ok(()), |found| {
        let problem = format!("has {found:?} in it");
        let expected = "an empty directory, a new one, or one that this command has made";
        Err(given.invalid(&given.text, problem, expected))
    })
}

impl Plan {
    /// Checks the settings that the replicas will find in their environment, once for all of them.
    pub(super) fn new(args: &ClusterArgs, variables: &Variables) -> Result<Self, SettingsError> {
        let args = &args.or(variables);
        let sockets = args
            .ports()?
            .map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let addresses: Vec<Address> = sockets
            .filter_map(|socket| socket.try_into().ok())
            .collect();
        debug_assert!(
            !addresses.is_empty(),
            "loopback addresses with ports are addresses"
        );
        let mut plan = Self {
            addresses,
            data_dir: None,
            log: args.log.as_ref().map(|given| given.text.clone()),
            map: ShardMap::unsharded(),
            is_demo: false,
        };
        let shards = args.shard_count(plan.addresses.len())?;
        let settings = Settings::validated(&plan.given_to_replicas(args, shards, variables))?;
        if let Some(given) = &args.data_dir {
            check_data_dir(given)?;
        }
        plan.data_dir.clone_from(&settings.storage.data_dir);
        if let Ok(map) = settings.shard_map() {
            plan.map = map;
        }
        Ok(plan)
    }

    /// Three replicas that say nothing unless something is wrong, at these ports or at free ones.
    pub(super) fn of_demo(base_port: Option<u16>) -> Result<Self, PortInUse> {
        // Below those that systems hand out by themselves. Who looks at the same time begins elsewhere.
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
                log: Some("error".to_owned()),
                map: ShardMap::unsharded(),
                is_demo: true,
            };
            match plan.check_ports() {
                Ok(()) => return Ok(plan),
                Err(error) => last = Some(error),
            }
        }
        Err(last.expect("at least one was tried"))
    }

    /// What the first of the replicas will be given, for all of them.
    fn given_to_replicas(
        &self,
        args: &ClusterArgs,
        shards: Option<RawSetting>,
        variables: &Variables,
    ) -> Vec<RawSetting> {
        let own = |flag, text: &str| RawSetting::new(flag, SettingSource::Flag(flag), text);
        let mut given = vec![
            own("socket-address", &self.addresses[0].to_string()),
            own("view", &self.view()),
        ];
        given.extend(args.log.clone());
        given.extend(args.data_dir.clone());
        given.extend(shards);
        given.extend(
            variables
                .settings()
                .filter(|text| !GIVEN.contains(&text.flag)),
        );
        given
    }

    /// All addresses as VIEW has them.
    pub(super) fn view(&self) -> String {
        let texts: Vec<String> = self.addresses.iter().map(ToString::to_string).collect();
        texts.join(",")
    }

    /// Takes all ports and lets go of them again.
    pub(super) fn check_ports(&self) -> Result<(), PortInUse> {
        let mut held = Vec::new();
        for address in self.addresses.iter().filter_map(|it| it.socket()) {
            let refused = |protocol| {
                move |error| PortInUse {
                    protocol,
                    address,
                    error,
                }
            };
            let tcp = TcpListener::bind(address).map_err(refused("TCP"))?;
            held.push((tcp, UdpSocket::bind(address).map_err(refused("UDP"))?));
        }
        Ok(())
    }
}
