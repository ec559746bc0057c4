//! The shape of a command's arguments, which COMMAND reports.

use crate::core::write::boxes::integer;
use crate::redis::keyspace::names::Database;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::request::{Request, is_word};
use crate::redis::state::usage::Usage;

/// The positions of a command's keys among its arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyPlaces {
    Keyless,
    First,
    Each,
    /// Each key is followed by its value.
    Pairs,
    /// The key follows the subcommand USAGE. Any other subcommand has no key.
    AfterUsage,
    /// A script or a timeout comes first, then the number of keys, and then the keys.
    Counted,
    FirstTwo,
    /// The first argument is an operator, as in BITOP, and all further arguments are keys.
    FromSecond,
    /// The number of keys comes first, and then the keys.
    Sources,
    /// A target key comes first, then the number of source keys, and then those keys.
    TargetAndSources,
    /// The key is followed by a database. The same name in that database is the second key.
    Moved,
    /// Like `FirstTwo`. The option DB gives the database of the second key.
    Copied,
    /// All arguments but the last, which is a timeout.
    BeforeTimeout,
    /// The first half of the arguments after STREAMS.
    Streams,
}

/// The subcommands that have their own arity, as (command, subcommand, arity). As in Redis, a wrong
/// number of arguments aborts an open transaction.
const SUBCOMMANDS: [(&str, &str, i8); 13] = [
    ("CLIENT", "GETNAME", 2),
    ("CLIENT", "ID", 2),
    ("CLIENT", "INFO", 2),
    ("CLIENT", "KILL", -3),
    ("CLIENT", "SETINFO", 4),
    ("CLIENT", "SETNAME", 3),
    ("CONFIG", "GET", -3),
    ("MEMORY", "USAGE", -3),
    ("PUBSUB", "NUMPAT", 2),
    ("SCRIPT", "EXISTS", -3),
    ("SCRIPT", "LOAD", 3),
    ("SLOWLOG", "LEN", 2),
    ("SLOWLOG", "RESET", 2),
];

/// True if `count` arguments suit an [arity](Signature::arity).
pub(super) fn has_arity(count: usize, arity: i8) -> bool {
    let least = usize::from(arity.unsigned_abs());
    count == least || arity < 0 && count > least
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Signature {
    /// The name, in capitals.
    pub(crate) name: &'static str,
    /// The number of arguments, including the name. A negative number -N means at least N.
    pub(crate) arity: i8,
    pub(crate) keys: KeyPlaces,
    /// How the command uses its keys when no options are given.
    pub(crate) usage: Usage,
}

impl Signature {
    pub(crate) fn takes(&self, count: usize) -> bool {
        has_arity(count, self.arity)
    }

    pub(crate) fn check_arity(&self, request: &Request) -> CommandResult {
        if !self.takes(request.count()) {
            return Err(CommandError::arity(self.name));
        }
        if matches!(self.keys, KeyPlaces::Keyless | KeyPlaces::AfterUsage) {
            for (name, word, arity) in SUBCOMMANDS {
                if name == self.name
                    && request.continues_with(word)
                    && !has_arity(request.count(), arity)
                {
                    return Err(CommandError::arity(&format!("{name}|{word}")));
                }
            }
        }
        Ok(())
    }

    /// Iterates over the keys in `request`, each with its database. `database` is the connection's
    /// selected database. If the request states an invalid number of keys, this yields none, and
    /// the command's handler reports the error.
    pub(crate) fn key_names<'a>(
        &self,
        request: &'a Request,
        database: Database,
    ) -> impl Iterator<Item = (Database, &'a [u8])> + use<'a> {
        let counted = |index: usize| {
            let count = integer(request.argument(index)).and_then(|it| it.try_into().ok());
            (index + 1, 1, count.unwrap_or(0))
        };
        let (first, step, count) = match self.keys {
            KeyPlaces::Keyless => (1, 1, 0),
            KeyPlaces::First | KeyPlaces::Moved => (1, 1, 1),
            KeyPlaces::FirstTwo => (1, 1, 2),
            KeyPlaces::Copied => (2, 1, 1),
            KeyPlaces::Each => (1, 1, usize::MAX),
            KeyPlaces::FromSecond => (2, 1, usize::MAX),
            KeyPlaces::Pairs => (1, 2, usize::MAX),
            KeyPlaces::BeforeTimeout => (1, 1, request.count() - 2),
            KeyPlaces::Streams => {
                let mut options = (1..request.count()).step_by(2);
                let word = options.find(|it| is_word(request.argument(*it), "STREAMS"));
                word.map_or((1, 1, 0), |it| (it + 1, 1, (request.count() - it - 1) / 2))
            }
            KeyPlaces::Sources => counted(1),
            KeyPlaces::Counted | KeyPlaces::TargetAndSources => counted(2),
            KeyPlaces::AfterUsage => (2, 1, is_word(request.argument(1), "USAGE").into()),
        };
        let has_leading = matches!(
            self.keys,
            KeyPlaces::Moved | KeyPlaces::Copied | KeyPlaces::TargetAndSources
        );
        let leading = has_leading.then(|| (database, request.argument(1)));
        let other = self.other_database(request).unwrap_or(database);
        let rest = request.arguments(first).step_by(step).take(count);
        leading.into_iter().chain(rest.map(move |it| (other, it)))
    }

    fn other_database(&self, request: &Request) -> Option<Database> {
        let index = match self.keys {
            KeyPlaces::Moved => 2,
            KeyPlaces::Copied => {
                (4..request.count()).rfind(|it| is_word(request.argument(it - 1), "DB"))?
            }
            _ => return None,
        };
        Database::new(integer(request.argument(index))?)
    }
}
