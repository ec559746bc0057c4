//! Tells whether a site would serve a command. The dry run of an import asks this for each command
//! in the statistics of the source Redis server.

use super::spec::Flags;
use super::{reasons, table};
use crate::redis::resp::request::Request;

/// Whether a site serves a command, and on what condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CommandSupport {
    Served,
    /// Served. On a secured node, the client needs the grant `script`.
    Script,
    /// Served only for keys, such as job queues, whose commands all run on one node in the cluster.
    Queue,
    /// Refused, but only operators and monitors send it, so applications work without it.
    Operational,
    /// Refused for this reason.
    Refused(&'static str),
}

impl CommandSupport {
    /// Looks up a command. `name` is in capitals, such as `GET` or `CLIENT LIST`.
    pub(crate) fn of(name: &str) -> Self {
        let request = Request::of(name.split(' ').map(Vec::from).collect());
        let spec = table::find(request.argument(0)).spec;
        let flags = spec.flags_in(&request);
        let lacks_subcommand = spec.lacks_subcommand(&request);
        let refusal = spec
            .refusal()
            .or(lacks_subcommand.then_some(reasons::NOT_SERVED));
        match (refusal, spec.signature.usage) {
            (None, usage) if usage.needs_script_grant() => Self::Script,
            _ if flags.has(Flags::HANDS_OUT) || spec.blocking.is_some() => Self::Queue,
            _ if flags.has(Flags::POPS_MEMBERS) => Self::Queue,
            (None, _) => Self::Served,
            _ if flags.has(Flags::OPERATIONAL) && !flags.has(Flags::ESSENTIAL) => Self::Operational,
            (Some(reason), _) => Self::Refused(reason),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CommandSupport::{Operational, Queue, Refused, Script, Served};
    use super::*;

    #[test]
    fn a_command_is_judged_with_its_subcommand() {
        for (name, expected) in [
            ("SETNX", Served),
            ("CLIENT", Served),
            ("CLIENT SETNAME", Served),
            ("CLIENT PAUSE", Operational),
            ("CLIENT TRACKING", Refused(reasons::NOT_SERVED)),
            ("CONFIG RESETSTAT", Operational),
            ("SCRIPT LOAD", Script),
            ("HINCRBY", Served),
            ("LPUSH", Served),
            ("BRPOP", Queue),
            ("XADD", Queue),
            ("JSON.SET", Refused(reasons::UNKNOWN)),
        ] {
            assert_eq!(CommandSupport::of(name), expected, "{name}");
        }
    }
}
