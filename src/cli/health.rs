//! `causet health`: does the replica in this container live? For Docker's HEALTHCHECK.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::ExitCode;
use std::time::Duration;

use super::settings::Text;
use super::variables::Variables;
use super::{FAILED, fail, probe, running, wait_for};
use crate::config::{RawSetting, SettingsError};

/// The port inside a container.
const DEFAULT_PORT: u16 = 8090;

/// A replica that takes longer to say that it lives does not.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Without --port the replica is asked that runs here, at the port and the address that it was told.
#[derive(Debug, clap::Args)]
pub(super) struct HealthArgs {
    #[arg(long, value_parser = Text("port"), help = "Port to ask at 127.0.0.1 [env: CAUSET_HEALTH_PORT] [default: that of the replica that runs here, else of the address, else 8090]")]
    port: Option<RawSetting>,
    #[arg(long, value_name = "IP:PORT", value_parser = Text("socket-address"), help = "Address of the replica, of which the port is used [env: SOCKET_ADDRESS]")]
    socket_address: Option<RawSetting>,
    #[arg(long, value_name = "IP", value_parser = Text("listen"), help = "IP address it listens on, asked instead of 127.0.0.1 unless it stands for all interfaces [env: CAUSET_LISTEN]")]
    listen: Option<RawSetting>,
}

impl HealthArgs {
    /// Where to ask: where these flags say, else where the replica is that runs here, else where variables say.
    fn target(&self, variables: &Variables) -> Result<SocketAddr, SettingsError> {
        let port = variables.flag_or(self.port.as_ref(), "port", "CAUSET_HEALTH_PORT");
        let is_told = port.is_some() || self.socket_address.is_some() || self.listen.is_some();
        if !is_told && let Some(replica) = running::replica(variables) {
            return Ok(reached(replica.listen, replica.address.port()));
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
        let ip = listen.map_or(Ok(Ipv4Addr::UNSPECIFIED.into()), |listen| listen.ip())?;
        Ok(reached(ip, port))
    }
}

/// Where whoever listens at `ip` is reached from this machine.
fn reached(ip: IpAddr, port: u16) -> SocketAddr {
    let ip = if ip.is_unspecified() {
        Ipv4Addr::LOCALHOST.into()
    } else {
        ip
    };
    SocketAddr::new(ip, port)
}

/// 0 when the replica answers that it lives, else 1 (2 is reserved by Docker) and why on standard error.
pub(super) fn run(args: &HealthArgs, variables: &Variables) -> ExitCode {
    let target = match args.target(variables) {
        Ok(target) => target,
        Err(error) => return fail(FAILED, &error),
    };
    match wait_for(check(target)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => fail(FAILED, &format_args!("{target} is not healthy: {reason}")),
    }
}

async fn check(target: SocketAddr) -> Result<(), String> {
    let asked = tokio::time::timeout(ANSWER_WITHIN, probe::get(target, "/health")).await;
    match asked {
        Err(_) => Err(format!("no answer within {ANSWER_WITHIN:?}")),
        Ok(Err(error)) => Err(error.to_string()),
        Ok(Ok(answer)) if answer.status == 200 => Ok(()),
        Ok(Ok(answer)) => Err(format!("GET /health answered {}", answer.status)),
    }
}
