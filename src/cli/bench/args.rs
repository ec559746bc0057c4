//! The flags and the help text of `causet bench`.

use std::time::Duration;

use clap::builder::RangedU64ValueParser;

use crate::cli::node_args::NodeArgs;
use crate::cli::variables::Variables;
use crate::config::{SIZE_EXAMPLES, parse_size};
use crate::core::request::batch::BATCH_MAX;
use crate::tools::admin::Credentials;
use crate::tools::bench::{Api, Distribution, Settings, WriteKind, fresh_prefix};

const SECONDS_MAX: f64 = 1_000_000.0;
const VALUE_MAX_BYTES: usize = 64 << 20;
const DEFAULT_MEMBERS: usize = 10;

/// Measure the throughput and latency of a running cluster.
///
/// The command writes its keys under a prefix of its own, warms up, measures, and deletes the keys
/// that it wrote, also after Ctrl-C. Each connection is one client, which carries the causal
/// metadata of its last response.
///
/// By default, each connection sends its next request as soon as it has a response (a closed loop).
/// With --rate, requests start on a schedule, and their latency includes any wait for a free
/// connection (an open loop).
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP, mut_arg("nodes", |nodes| nodes.help(NODES_HELP)))]
#[command(allow_negative_numbers = true)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(in crate::cli) struct BenchArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// The number of connections, over all nodes
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = count(1, 100_000))]
    connections: usize,
    /// How long to measure; fractions are allowed
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = parse_seconds)]
    duration: Duration,
    /// How long to send the same load before measuring
    #[arg(long, value_name = "SECONDS", default_value = "1", value_parser = parse_seconds)]
    warmup: Duration,
    /// Start this many requests per second, over all connections [default: as many as are answered]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    rate: Option<u64>,
    /// The share of reads; the other requests are writes
    #[arg(long, value_name = "PERCENT", default_value_t = 50, value_parser = clap::value_parser!(u32).range(0..=100))]
    reads: u32,
    /// The kind of write: put a value, increment a counter, update one field, add one member to a set, or touch a value
    #[arg(long, value_name = "KIND", value_enum, default_value_t = WriteKind::Put)]
    writes: WriteKind,
    /// The number of fields of each object, or members of each set; writes repeat them in turn [default: 10]
    #[arg(long, value_name = "N", value_parser = count(1, 1_000_000))]
    members: Option<usize>,
    /// The number of keys
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = count(1, 1_000_000_000))]
    keys: usize,
    /// Read or write this many keys in each request: a snapshot, or a batch that is not ordered
    #[arg(long, value_name = "KEYS", value_parser = count(1, BATCH_MAX as u64))]
    batch: Option<usize>,
    /// How keys are chosen; with zipf, a few keys get most requests
    #[arg(long, value_enum, default_value_t = Distribution::Uniform)]
    distribution: Distribution,
    /// The length of each value, or of each field, such as 100 or 4kb
    #[arg(long, value_name = "SIZE", default_value_t = 100, value_parser = parse_value_bytes)]
    value_bytes: usize,
    /// Send no causal metadata
    #[arg(long)]
    no_metadata: bool,
    /// The start of every key; 16 digits follow. No key may have it yet [default: a fresh one, bench-XXXXXX/]
    #[arg(long, value_name = "TEXT", value_parser = parse_prefix)]
    pub(super) prefix: Option<String>,
    /// Do not write all keys first; use, and overwrite, those that an earlier run kept under --prefix
    #[arg(long)]
    no_fill: bool,
    /// Do not delete the keys afterwards
    #[arg(long)]
    keep: bool,
    /// The servers' protocol, to compare causet with Redis behind webdis or with etcd's JSON gateway
    #[arg(long, value_enum, default_value_t = Api::Causet)]
    api: Api,
    /// Print the result as one line of JSON
    #[arg(long)]
    pub(super) json: bool,
}

const NODES_HELP: &str = "The replicas over which the connections are spread, separated by commas \
    [env: CAUSET_NODE] [default: http://127.0.0.1:8090]";

const AFTER_HELP: &str = "\
Examples:

  causet bench --node 127.0.0.1:8090,127.0.0.1:8091,127.0.0.1:8092
  causet bench --rate 5000 --reads 90 --distribution zipf --duration 60 --json
  causet bench --writes increment --keys 1 --reads 0
  causet bench --writes add --members 50000 --keys 1 --reads 0

A token needs the grants read and write on bench-. With a token for another prefix, such as app/, add \
--prefix app/bench/.

Exit codes: 0 measured, even if some requests were refused or failed; 1 the run failed or was interrupted, \
no request succeeded, or the clean-up failed; 2 bad arguments.";

impl BenchArgs {
    /// Builds the benchmark's settings and credentials from the flags and the environment
    /// variables. The caller reports an error as a usage error.
    pub(super) fn resolve(&self, variables: &Variables) -> Result<(Settings, Credentials), String> {
        self.check_combination()?;
        let candidates = self.node.candidates(variables)?;
        let mut nodes = candidates.nodes;
        nodes.truncate(self.connections);
        let settings = Settings {
            nodes,
            api: self.api,
            connections: self.connections,
            warmup: self.warmup,
            duration: self.duration,
            rate: self.rate,
            read_percent: self.reads,
            write_kind: self.writes,
            members: self.members.unwrap_or(DEFAULT_MEMBERS),
            keys: self.keys,
            batch: self.batch,
            distribution: self.distribution,
            value_bytes: self.value_bytes,
            carries_metadata: self.api == Api::Causet && !self.no_metadata,
            prefix: self.prefix.clone().unwrap_or_else(fresh_prefix),
            fills: !self.no_fill,
            cleans_up: !self.keep,
        };
        // Send no token to Webdis or etcd, which have no use for it. The token may be set only
        // because a shell profile exports it for all commands.
        let credentials = match self.api {
            Api::Causet => candidates.credentials,
            Api::Webdis | Api::Etcd => candidates.credentials.without_token(),
        };
        Ok((settings, credentials))
    }

    fn check_combination(&self) -> Result<(), &'static str> {
        let is_foreign = self.api != Api::Causet;
        if (self.batch).is_some_and(|keys| keys > self.keys || is_foreign) {
            return Err("--batch needs --api causet, and at least as many --keys");
        }
        if self.writes.is_patch() && is_foreign {
            return Err("--writes other than put need --api causet");
        }
        if self.members.is_some() && !self.writes.has_members() {
            return Err("--members needs --writes update or --writes add");
        }
        Ok(())
    }
}

fn count(min: u64, max: u64) -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(min..=max)
}

fn parse_value_bytes(text: &str) -> Result<usize, String> {
    let bytes = parse_size(text).and_then(|it| usize::try_from(it).ok());
    bytes.filter(|it| *it <= VALUE_MAX_BYTES).ok_or_else(|| {
        format!("expected at most {VALUE_MAX_BYTES} bytes, with an optional unit, {SIZE_EXAMPLES}")
    })
}

fn parse_seconds(text: &str) -> Result<Duration, String> {
    let seconds = text
        .parse()
        .ok()
        .filter(|it| (0.0..=SECONDS_MAX).contains(it));
    let duration = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    duration.ok_or_else(|| format!("expected a number of seconds from 0 to {SECONDS_MAX}"))
}

fn parse_prefix(text: &str) -> Result<String, &'static str> {
    if text.is_empty() {
        return Err("the keys need a prefix of their own");
    }
    Ok(text.to_owned())
}
