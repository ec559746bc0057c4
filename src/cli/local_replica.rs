//! Finds a replica process on this machine, usually in the same container, through `/proc`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::Path;
use std::{fs, io};

use super::variables::Variables;
use super::{Command, parse};
use crate::config::Settings;

/// Finds a replica process on this machine and returns its settings. If `variables` contains
/// `SOCKET_ADDRESS`, the process must have the same value. If several match, the lowest PID wins.
pub(super) fn find(variables: &Variables) -> Option<Settings> {
    let mut processes: Vec<u32> = fs::read_dir("/proc")
        .ok()?
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .collect();
    processes.sort_unstable();
    let mut replicas = processes.into_iter().filter_map(|process| {
        let proc_dir = Path::new("/proc").join(process.to_string());
        replica_settings(&proc_dir, variables).ok().flatten()
    });
    replicas.next()
}

/// Returns the settings of the process at `proc_dir`, if that process is a replica that runs this
/// executable. If `variables` contains `SOCKET_ADDRESS`, the process must also have the same value.
fn replica_settings(proc_dir: &Path, variables: &Variables) -> io::Result<Option<Settings>> {
    if fs::read_link(proc_dir.join("exe"))? != std::env::current_exe()? {
        return Ok(None);
    }
    let arguments = fs::read(proc_dir.join("cmdline"))?;
    let process_variables = Variables::from_block(&fs::read(proc_dir.join("environ"))?);
    let address = variables.text("SOCKET_ADDRESS");
    let matches = address.is_none() || address == process_variables.text("SOCKET_ADDRESS");
    let settings = settings(&arguments, &process_variables, &proc_dir.join("cwd"));
    Ok(settings.filter(|_| matches))
}

/// Parses a command line in the format of `/proc/PID/cmdline`. Returns the replica's settings, or
/// `None` if the command does not start a replica.
fn settings(arguments: &[u8], variables: &Variables, working_directory: &Path) -> Option<Settings> {
    let arguments = arguments.strip_suffix(b"\0")?.split(|byte| *byte == 0);
    let arguments = arguments.map(|text| OsString::from_vec(text.to_vec()));
    match parse(arguments.collect(), variables).ok()?.command {
        Command::Replica(args) => {
            let given = args.gather(variables, working_directory).ok()?;
            given.validated(variables).ok()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the IP address and port on which a process with this command line would listen.
    fn listen_address(arguments: &[&str], variables: &[&str]) -> Option<(String, u16)> {
        let block = |texts: &[&str]| {
            texts
                .iter()
                .flat_map(|text| [text, "\0"])
                .collect::<String>()
        };
        let variables = Variables::from_block(block(variables).as_bytes());
        let settings = settings(block(arguments).as_bytes(), &variables, Path::new(""))?;
        let ip = settings
            .listen
            .map_or("all".to_owned(), |ip| ip.to_string());
        Some((ip, settings.address.port()))
    }

    #[test]
    fn a_replica_listens_where_its_flags_and_variables_say() {
        let variables = ["SOCKET_ADDRESS=10.10.0.2:9000", "CAUSET_LISTEN=10.10.0.2"];
        let at = |ip: &str, port| Some((ip.to_owned(), port));
        assert_eq!(
            listen_address(&["causet"], &variables),
            at("10.10.0.2", 9000)
        );
        let by_flag = ["causet", "replica", "--socket-address", "10.10.0.2:9001"];
        assert_eq!(listen_address(&by_flag, &variables), at("10.10.0.2", 9001));
        let alone = ["causet", "replica", "--alone-at=127.0.0.1:8090"];
        assert_eq!(listen_address(&alone, &[]), at("all", 8090));
    }

    #[test]
    fn other_commands_are_not_replicas() {
        let variables = ["SOCKET_ADDRESS=10.10.0.2:9000"];
        assert_eq!(listen_address(&["causet", "health"], &variables), None);
        assert_eq!(listen_address(&["causet"], &[]), None);
    }
}
