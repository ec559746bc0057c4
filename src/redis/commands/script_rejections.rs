//! The calls in scripts that Redis 7.0 rejects before it runs them.
//!
//! When the Redis port refuses a call that Redis would have run, the script ends. The calls listed
//! here get Redis' own error instead, because libraries try them in `redis.pcall` to choose a
//! fallback. The rows have the arities and the flag `noscript` from COMMAND at Redis 7.0.15, and a
//! black-box test compares the rows with that output.

use super::signature::has_arity;
use super::spec::{CommandSpec, Handler};
use crate::redis::resp::error::CommandError;
use crate::redis::resp::request::{Request, is_word};

const UNKNOWN: &str = "Unknown Redis command called from script";
const WRONG_ARITY: &str = "Wrong number of args calling Redis command from script";
const DENIED: &str = "This Redis command is not allowed from script";

/// A command or a subcommand of Redis 7.0.
#[derive(Debug, Clone, Copy)]
struct RedisCommand {
    name: &'static str,
    /// The number of all arguments. A negative number -N means at least N.
    arity: i8,
    is_for_scripts: bool,
}

const fn allowed(name: &'static str, arity: i8) -> RedisCommand {
    RedisCommand {
        name,
        arity,
        is_for_scripts: true,
    }
}

const fn denied(name: &'static str, arity: i8) -> RedisCommand {
    RedisCommand {
        is_for_scripts: false,
        ..allowed(name, arity)
    }
}

/// The commands that the Redis port refuses and that have no subcommands. The list also has the
/// blocking pops, because Redis denies them to scripts.
#[rustfmt::skip]
const COMMANDS: &[RedisCommand] = &[
    denied("BGREWRITEAOF", 1), denied("BGSAVE", -1), denied("BLMOVE", 6), denied("BLPOP", -3),
    denied("BRPOP", -3), denied("BRPOPLPUSH", 4), denied("BZPOPMAX", -3), denied("BZPOPMIN", -3),
    denied("DEBUG", -2), allowed("DUMP", 2), denied("FAILOVER", -1), denied("FCALL", -3),
    denied("FCALL_RO", -3), allowed("GEOADD", -5), allowed("GEODIST", -4), allowed("GEOHASH", -2),
    allowed("GEOPOS", -2), allowed("GEORADIUS", -6), allowed("GEORADIUS_RO", -6),
    allowed("GEORADIUSBYMEMBER", -5), allowed("GEORADIUSBYMEMBER_RO", -5), allowed("GEOSEARCH", -7),
    allowed("GEOSEARCHSTORE", -8), allowed("LASTSAVE", 1), allowed("LCS", -3),
    allowed("LOLWUT", -1), allowed("MIGRATE", -6), denied("MONITOR", 1), allowed("PFADD", -2),
    allowed("PFCOUNT", -2), allowed("PFDEBUG", 3), allowed("PFMERGE", -2), allowed("PFSELFTEST", 1),
    denied("PSYNC", -3), denied("REPLCONF", -1), denied("REPLICAOF", 3), allowed("RESTORE", -4),
    allowed("RESTORE-ASKING", -4), denied("SAVE", 1), denied("SHUTDOWN", -1), denied("SLAVEOF", 3),
    allowed("SORT", -2), allowed("SORT_RO", -2), allowed("SPUBLISH", 3), denied("SSUBSCRIBE", -2),
    denied("SUNSUBSCRIBE", -1), allowed("SWAPDB", 3), denied("SYNC", 1), allowed("XACK", -4),
    allowed("XAUTOCLAIM", -6), allowed("XCLAIM", -6), allowed("XPENDING", -3),
    allowed("XREADGROUP", -7), allowed("XSETID", -3),
];

/// The commands with subcommands. CLUSTER is absent, because all its forms give ordinary errors.
#[rustfmt::skip]
const CONTAINERS: &[(&str, &[RedisCommand])] = &[
    ("ACL", &[
        denied("CAT", -2), denied("DELUSER", -3), denied("DRYRUN", -4), denied("GENPASS", -2),
        denied("GETUSER", 3), allowed("HELP", 2), denied("LIST", 2), denied("LOAD", 2),
        denied("LOG", -2), denied("SAVE", 2), denied("SETUSER", -3), denied("USERS", 2),
        denied("WHOAMI", 2),
    ]),
    ("CLIENT", &[
        denied("CACHING", 3), denied("GETNAME", 2), denied("GETREDIR", 2), allowed("HELP", 2),
        denied("ID", 2), denied("INFO", 2), denied("KILL", -3), denied("LIST", -2),
        denied("NO-EVICT", 3), denied("PAUSE", -3), denied("REPLY", 3), denied("SETNAME", 3),
        denied("TRACKING", -3), denied("TRACKINGINFO", 2), denied("UNBLOCK", -3),
        denied("UNPAUSE", 2),
    ]),
    ("COMMAND", &[
        allowed("COUNT", 2), allowed("DOCS", -2), allowed("GETKEYS", -4),
        allowed("GETKEYSANDFLAGS", -4), allowed("HELP", 2), allowed("INFO", -2),
        allowed("LIST", -2),
    ]),
    ("CONFIG", &[
        denied("GET", -3), allowed("HELP", 2), denied("RESETSTAT", 2), denied("REWRITE", 2),
        denied("SET", -4),
    ]),
    ("FUNCTION", &[
        denied("DELETE", 3), denied("DUMP", 2), denied("FLUSH", -2), allowed("HELP", 2),
        denied("KILL", 2), denied("LIST", -2), denied("LOAD", -3), denied("RESTORE", -3),
        denied("STATS", 2),
    ]),
    ("LATENCY", &[
        denied("DOCTOR", 2), denied("GRAPH", 3), allowed("HELP", 2), denied("HISTOGRAM", -2),
        denied("HISTORY", 3), denied("LATEST", 2), denied("RESET", -2),
    ]),
    ("MEMORY", &[
        allowed("DOCTOR", 2), allowed("HELP", 2), allowed("MALLOC-STATS", 2), allowed("PURGE", 2),
        allowed("STATS", 2), allowed("USAGE", -3),
    ]),
    ("MODULE", &[
        allowed("HELP", 2), denied("LIST", 2), denied("LOAD", -3), denied("LOADEX", -3),
        denied("UNLOAD", 3),
    ]),
    ("OBJECT", &[
        allowed("ENCODING", 3), allowed("FREQ", 3), allowed("HELP", 2), allowed("IDLETIME", 3),
        allowed("REFCOUNT", 3),
    ]),
    ("PUBSUB", &[
        allowed("CHANNELS", -2), allowed("HELP", 2), allowed("NUMPAT", 2), allowed("NUMSUB", -2),
        allowed("SHARDCHANNELS", -2), allowed("SHARDNUMSUB", -2),
    ]),
    ("SCRIPT", &[
        denied("DEBUG", 3), denied("EXISTS", -3), denied("FLUSH", -2), allowed("HELP", 2),
        denied("KILL", 2), denied("LOAD", 3),
    ]),
    ("SLOWLOG", &[
        allowed("GET", -2), allowed("HELP", 2), allowed("LEN", 2), allowed("RESET", 2),
    ]),
    ("XGROUP", &[
        allowed("CREATE", -5), allowed("CREATECONSUMER", 5), allowed("DELCONSUMER", 5),
        allowed("DESTROY", 4), allowed("HELP", 2), allowed("SETID", -5),
    ]),
    ("XINFO", &[
        allowed("CONSUMERS", 4), allowed("GROUPS", 3), allowed("HELP", 2), allowed("STREAM", -3),
    ]),
];

/// Returns the error that Redis 7.0 gives a script for the name or the arity of `request`, if any.
pub(crate) fn rejection(spec: &CommandSpec, request: &Request) -> Option<CommandError> {
    let name = spec.signature.name;
    let listed = match CONTAINERS.iter().find(|it| it.0 == name) {
        // Of these commands, only COMMAND is valid without a subcommand.
        Some(_) if request.count() == 1 => {
            return (name != "COMMAND").then(|| CommandError::invalid(WRONG_ARITY));
        }
        Some((_, subcommands)) => {
            let word = request.argument(1);
            subcommands.iter().find(|it| is_word(word, it.name))
        }
        None => match COMMANDS.iter().find(|it| it.name == name) {
            None if !matches!(spec.handler, Handler::Refused(_)) => return None,
            listed => listed,
        },
    };
    let reason = match listed {
        None => UNKNOWN,
        Some(command) if !has_arity(request.count(), command.arity) => WRONG_ARITY,
        Some(command) if !command.is_for_scripts => DENIED,
        Some(_) => return None,
    };
    Some(CommandError::invalid(reason))
}
