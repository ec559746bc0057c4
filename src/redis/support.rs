//! Tells whether a site would serve a command that a Redis server has counted.

use super::signature::Usage;
use super::{refusals, table};

/// The subcommands that are served, of the commands that also have others.
const SUBCOMMANDS: &[(&str, &[&str])] = &[
    ("CLIENT", &["ID", "GETNAME", "SETNAME", "SETINFO"]),
    ("CONFIG", &["GET"]),
    ("MEMORY", &["USAGE"]),
    ("SCRIPT", &["LOAD", "EXISTS", "FLUSH"]),
];

/// Operators, monitors and replicas send these.
const OPERATIONAL: &str = "ACL BGREWRITEAOF BGSAVE CLIENT COMMANDLOG CONFIG DEBUG FAILOVER \
    FUNCTION LASTSAVE LATENCY LOLWUT MEMORY MODULE MONITOR OBJECT PSYNC PUBSUB REPLCONF REPLICAOF \
    SAVE SCRIPT SHUTDOWN SLAVEOF SLOWLOG SYNC";

/// Applications rely on these, unlike on the other subcommands of CLIENT.
const CLIENT_MODES: &[&str] = &["TRACKING", "CACHING", "REPLY"];

/// The treatment of a command in a site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CommandSupport {
    Served,
    /// Served, with the grant `script` on a secured node.
    Script,
    /// Served only within a script, or for a global key.
    ScriptOrGlobal,
    /// Refused, but applications do without it.
    Operational,
    /// Refused for this reason.
    Refused(&'static str),
}

impl CommandSupport {
    /// `name` is in capitals, such as `GET` or `CLIENT LIST`.
    pub(crate) fn of(name: &str) -> Self {
        let (command, subcommand) = name.split_once(' ').unwrap_or((name, ""));
        let lacks_subcommand = !subcommand.is_empty()
            && (SUBCOMMANDS.iter())
                .any(|(it, served)| *it == command && !served.contains(&subcommand));
        let is_operational =
            OPERATIONAL.split(' ').any(|it| it == command) && !CLIENT_MODES.contains(&subcommand);
        let found = table::find(command.as_bytes()).filter(|_| !lacks_subcommand);
        match found.map(|index| table::COMMANDS[index].signature.usage) {
            Some(Usage::GlobalUpdate) => Self::ScriptOrGlobal,
            Some(usage) if usage.needs_script_grant() => Self::Script,
            Some(_) => Self::Served,
            None if is_operational => Self::Operational,
            None => Self::Refused(refusals::find(command.as_bytes()).1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CommandSupport::{Operational, Refused, Script, ScriptOrGlobal, Served};
    use super::*;

    #[test]
    fn a_command_is_judged_with_its_subcommand() {
        for (name, expected) in [
            ("SETNX", Served),
            ("CLIENT", Served),
            ("CLIENT SETNAME", Served),
            ("CLIENT LIST", Operational),
            ("CLIENT TRACKING", Refused(refusals::NOT_SERVED)),
            ("CONFIG RESETSTAT", Operational),
            ("SCRIPT LOAD", Script),
            ("HINCRBY", ScriptOrGlobal),
            ("JSON.SET", Refused(refusals::NOT_SERVED)),
        ] {
            assert_eq!(CommandSupport::of(name), expected, "{name}");
        }
    }
}
