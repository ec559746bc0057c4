//! `causet health`: checks whether the local replica is alive, for Docker's `HEALTHCHECK`. The flag
//! `--caught-up` checks that the replica has caught up with its peers, which tells a script that a
//! rolling restart may continue with the next node.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::ExitCode;
use std::time::Duration;

use super::settings::RawParser;
use super::variables::Variables;
use super::{FAILED, block_on, fail, local_replica};
use crate::config::{RawSetting, SettingsError};
use crate::tools::admin::{AdminClient, AdminError};

/// The port on which the container image's replica listens by default.
const DEFAULT_PORT: u16 = 8090;

/// A replica that takes longer than this to respond is unhealthy.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Without flags, the command finds the replica process on this machine and uses its address.
#[derive(Debug, clap::Args)]
pub(super) struct HealthArgs {
    #[arg(long, value_parser = RawParser("port"), help = "Port to check at 127.0.0.1 [env: CAUSET_HEALTH_PORT] [default: the port of the local replica, else that of --socket-address, else 8090]")]
    port: Option<RawSetting>,
    #[arg(long, value_name = "IP:PORT", value_parser = RawParser("socket-address"), help = "Address of the replica; only its port is used [env: SOCKET_ADDRESS]")]
    socket_address: Option<RawSetting>,
    #[arg(long, value_name = "IP", value_parser = RawParser("listen"), help = "IP address on which the replica listens; replaces 127.0.0.1 unless it is a wildcard [env: CAUSET_LISTEN]")]
    listen: Option<RawSetting>,
    /// Also require that the replica serves clients and has caught up since its start
    #[arg(long)]
    caught_up: bool,
}

impl HealthArgs {
    /// Returns the address to check. It comes from the first of these sources that is available:
    ///
    /// 1. the flags and `CAUSET_HEALTH_PORT`;
    /// 2. the settings of the replica process on this machine;
    /// 3. `SOCKET_ADDRESS` and `CAUSET_LISTEN`, or their defaults.
    fn target(&self, variables: &Variables) -> Result<SocketAddr, SettingsError> {
        let port = variables.flag_or(self.port.as_ref(), "port", "CAUSET_HEALTH_PORT");
        let is_explicit = port.is_some() || self.socket_address.is_some() || self.listen.is_some();
        if !is_explicit && let Some(replica) = local_replica::find(variables) {
            return Ok(local_address(replica.listen, replica.address.port()));
        }
        let address = variables.flag_or(
            self.socket_address.as_ref(),
            "socket-address",
            "SOCKET_ADDRESS",
        );
        let listen = variables.flag_or(self.listen.as_ref(), "listen", "CAUSET_LISTEN");
        let port = match (port, address) {
            (Some(port), _) => port.port()?,
            (None, Some(address)) => address.address(&address.text)?.port(),
            (None, None) => DEFAULT_PORT,
        };
        let ip = listen.map(|listen| listen.interface()).transpose()?;
        Ok(local_address(ip.flatten(), port))
    }
}

/// Returns the address to connect to, given that a server on this machine listens on `ip`. `None`
/// means all interfaces.
fn local_address(ip: Option<IpAddr>, port: u16) -> SocketAddr {
    let ip = ip.filter(|ip| !ip.is_unspecified());
    SocketAddr::new(ip.unwrap_or(Ipv4Addr::LOCALHOST.into()), port)
}

/// Exits with 0 if the replica passes the check and with 1 otherwise. Docker reserves exit code 2.
pub(super) fn run(args: &HealthArgs, variables: &Variables) -> ExitCode {
    let target = match args.target(variables) {
        Ok(target) => target,
        Err(error) => return fail(FAILED, &error),
    };
    let expected = if args.caught_up { "ready" } else { "healthy" };
    match block_on(check(target, args.caught_up)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => fail(
            FAILED,
            &format_args!("{target} is not {expected}: {reason}"),
        ),
    }
}

async fn check(target: SocketAddr, must_be_caught_up: bool) -> Result<(), String> {
    let client = AdminClient::new().with_timeout(TIMEOUT);
    let result = if must_be_caught_up {
        client.check_caught_up(&target.into()).await
    } else {
        client.check_health(&target.into()).await
    };
    result.map_err(|error| match error {
        AdminError::NoResponse { cause, .. } => cause.to_string(),
        AdminError::Denied { denial, .. } => denial.to_string(),
        AdminError::Unexpected { response, .. } if must_be_caught_up => response.summary(),
        AdminError::Unexpected { response, .. } => {
            format!("GET /health returned {}", response.status)
        }
    })
}
