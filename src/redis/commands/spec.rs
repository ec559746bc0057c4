//! The description of a command in the command table: its signature, its handler and its flags.

use futures::future::LocalBoxFuture;

use super::blocking::Blocking;
use super::call::{Call, Outcome};
use super::context::Context;
use super::ops::edits::EditCommand;
use super::ops::queries::Query;
use super::ops::string_edit::StringStep;
use super::sharing::{Sharing, SingleWrite};
use super::signature::{KeyPlaces, Signature};
use crate::core::wire::relay::ScriptUse;
use crate::redis::resp::error::CommandResult;
use crate::redis::resp::request::Request;
use crate::redis::state::usage::Usage;

/// The way in which a command is executed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Handler {
    Awaited(
        for<'a> fn(&'a mut Context<'_>, Call<'a>) -> LocalBoxFuture<'a, CommandResult<Outcome>>,
    ),
    Immediate(fn(&mut Context, Call) -> CommandResult),
    /// One query to the key's owner.
    Ask(fn(Call) -> CommandResult<Query>),
    /// One edit of a collection.
    Edit(EditCommand),
    /// A read or a change of the bytes of one string.
    OnString(fn(Call<'_>) -> CommandResult<StringStep<'_>>),
    Evaluate(ScriptUse),
    Session(Control),
    /// The command gets `UNSUPPORTED` with this reason.
    Refused(&'static str),
}

/// A command that the client's session executes itself, without the executor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Control {
    Multi,
    Exec,
    Discard,
    Unwatch,
    Reset,
    Quit,
}

/// A set of properties that only some commands have.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flags(u64);

impl Flags {
    /// The command's read counts as a hit or a miss, although the command also writes.
    pub(crate) const LOOKUP: Self = Self(1);
    /// The command is a scan. Its errors need special care: after such an error, phpredis 5 matches
    /// each later reply to the wrong command.
    pub(crate) const SCAN: Self = Self(1 << 1);
    /// The command changes the connection's settings, and the client relies on the change without
    /// reading the reply.
    pub(crate) const SETTING: Self = Self(1 << 2);
    /// The command's argument is the database of the following commands.
    pub(crate) const SELECTS: Self = Self(1 << 3);
    /// The command watches keys, so the next transaction depends on it.
    pub(crate) const WATCHES: Self = Self(1 << 4);
    /// Scripts may call the command, although it uses no keys.
    pub(crate) const IN_SCRIPTS: Self = Self(1 << 5);
    /// A subscriber may send the command in RESP 2.
    pub(crate) const WHILE_SUBSCRIBED: Self = Self(1 << 6);
    /// The command waits up to a timeout, so `TRYAGAIN` is one of its ordinary results.
    pub(crate) const TIMES_OUT: Self = Self(1 << 7);
    /// After this command, the client expects no replies.
    pub(crate) const SILENCES: Self = Self(1 << 8);
    /// Libraries and monitors use the command to probe a server, and cope with a refusal. The flag
    /// also covers requests for the channels and the key through which Sentinel and
    /// StackExchange.Redis identify a master.
    pub(crate) const PROBE: Self = Self(1 << 9);
    /// Only operators, monitors and replicas normally send the command. Refusing the command is
    /// therefore no obstacle to migrating an application from Redis.
    pub(crate) const OPERATIONAL: Self = Self(1 << 10);
    /// Applications rely on this subcommand, although its command has the flag `OPERATIONAL`.
    pub(crate) const ESSENTIAL: Self = Self(1 << 11);
    /// The Redis port serves this subcommand. Other subcommands of the same command are refused
    /// unless they have this flag too.
    pub(crate) const SERVED: Self = Self(1 << 12);
    /// The command's name is not in the table.
    pub(crate) const UNKNOWN: Self = Self(1 << 13);
    /// The command is also served on the dedicated Sentinel port.
    pub(crate) const AT_SENTINEL: Self = Self(1 << 14);
    /// The command may make several writes, although it names at most one key.
    pub(crate) const SWEEPS: Self = Self(1 << 15);
    /// The command copies data, so it may add as many bytes to the store as the command's keys
    /// already hold.
    pub(crate) const COPIES: Self = Self(1 << 16);
    /// The command only removes data, so it never has to wait for evictions to free space.
    pub(crate) const REMOVES: Self = Self(1 << 17);
    /// The command lists the members of sets or sorted sets. If the command stores the members, its
    /// first key is the target.
    pub(crate) const LISTS: Self = Self(1 << 18);
    /// The command deletes its keys. If the client has just read a key's members, the command
    /// removes only the known members (ADR 59).
    pub(crate) const DELETES: Self = Self(1 << 19);
    /// The command pads a string up to an offset, so the offset decides how many bytes the command
    /// adds.
    pub(crate) const PADS: Self = Self(1 << 20);
    /// The reply contains field values or scores, even without an option such as WITHSCORES.
    pub(crate) const VALUES: Self = Self(1 << 21);
    /// The command changes only its key's deadline.
    pub(crate) const TOUCHES: Self = Self(1 << 22);
    /// The command hands out queue elements or stream IDs, each of which must go to only one
    /// client. One node must therefore run the command for all sites.
    pub(crate) const HANDS_OUT: Self = Self(1 << 23);
    /// The command moves an element from its first key to its second. Only the first key must meet
    /// the single-node requirement of `HANDS_OUT`, because nothing is taken from the second.
    pub(crate) const MOVES: Self = Self(1 << 24);
    /// The command concerns the clients of the node that runs it, so the command must not be
    /// relayed to another node as part of a transaction.
    pub(crate) const OF_NODE: Self = Self(1 << 25);
    /// The command takes nothing out of a queue, so any site may run the command while the queue's
    /// own site is out of reach.
    pub(crate) const ADDS: Self = Self(1 << 26);
    /// The command empties the selected database.
    pub(crate) const FLUSHES: Self = Self(1 << 27);
    /// The command adds to one key, and an EXPIRE that follows the command may be merged into the
    /// same write.
    pub(crate) const CARRIES_EXPIRY: Self = Self(1 << 28);
    /// The command pops members of a sorted set. Outside a script, one site must run it for all.
    pub(crate) const POPS_MEMBERS: Self = Self(1 << 29);
    /// The command trims a list by positions, which another site's pushes can shift.
    pub(crate) const TRIMS: Self = Self(1 << 30);
    /// The reply shows at most whether the key exists, and its type, size or deadline.
    pub(crate) const OUTLINES: Self = Self(1 << 31);
    /// The command uses all keys of a database, so no other command may run beside it.
    pub(crate) const ALL_KEYS: Self = Self(1 << 32);

    pub(crate) fn has(self, flag: Self) -> bool {
        self.0 & flag.0 != 0
    }

    const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// Flags that apply only to some forms of a command. Each entry has the flags, and the leading
/// arguments (such as subcommands) for which they hold.
type Forms = &'static [(Flags, &'static [&'static str])];

/// The description of one Redis command in the command table.
#[derive(Debug)]
pub(crate) struct CommandSpec {
    pub(crate) signature: Signature,
    pub(crate) handler: Handler,
    /// How the command is batched with its neighbours in a pipeline; `None` if it runs alone.
    pub(crate) sharing: Option<Sharing>,
    /// How the command blocks when it finds nothing; `None` if it never blocks.
    pub(crate) blocking: Option<Blocking>,
    /// A function that tells whether a request may make several writes, given the size limit of one
    /// write. If there is no function, the command's keys and flags decide that.
    pub(crate) is_group: Option<fn(&Request, usize) -> bool>,
    /// A function that derives from a request's options how the command uses its keys; `None` if
    /// the options make no difference.
    usage_with_options: Option<fn(&Request) -> Usage>,
    flags: Flags,
    forms: Forms,
}

/// Builds the command table's entry for a command that the Redis port serves.
pub(super) const fn command(
    name: &'static str,
    arity: i8,
    keys: KeyPlaces,
    usage: Usage,
    handler: Handler,
) -> CommandSpec {
    CommandSpec {
        signature: Signature {
            name,
            arity,
            keys,
            usage,
        },
        handler,
        sharing: match handler {
            Handler::Ask(parse) => Some(Sharing::Query(parse)),
            Handler::Edit(edit) => Some(Sharing::Write(SingleWrite::Edit(edit))),
            Handler::OnString(parse) => Some(Sharing::OnString(parse)),
            _ => None,
        },
        blocking: None,
        is_group: None,
        usage_with_options: None,
        flags: Flags(0),
        forms: &[],
    }
}

/// Builds the command table's entry for a command that is always refused with `reason`.
pub(super) const fn refused(name: &'static str, reason: &'static str) -> CommandSpec {
    command(
        name,
        -1,
        KeyPlaces::Keyless,
        Usage::Nothing,
        Handler::Refused(reason),
    )
}

/// Builder methods for the optional properties of a command.
impl CommandSpec {
    /// Lets the command be batched with its neighbours in a pipeline. Commands with the handler
    /// `Ask`, `Edit` or `OnString` are batched without this call.
    pub(super) const fn sharing(mut self, sharing: Sharing) -> Self {
        self.sharing = Some(sharing);
        self
    }

    /// Makes the command wait if it finds nothing.
    pub(super) const fn blocking(mut self, blocking: Blocking) -> Self {
        self.blocking = Some(blocking);
        self
    }

    /// Sets the function that tells whether a request may make several writes, and so must run as
    /// an atomic group.
    pub(super) const fn grouped_if(mut self, is_group: fn(&Request, usize) -> bool) -> Self {
        self.is_group = Some(is_group);
        self
    }

    /// Sets the function that derives from a request's options how the command uses its keys.
    pub(super) const fn with_options(mut self, usage: fn(&Request) -> Usage) -> Self {
        self.usage_with_options = Some(usage);
        self
    }

    /// Adds a flag for all forms of the command.
    pub(super) const fn with(mut self, flag: Flags) -> Self {
        self.flags = self.flags.union(flag);
        self
    }

    /// Adds flags for some subcommands or first arguments.
    pub(super) const fn with_forms(mut self, forms: Forms) -> Self {
        self.forms = forms;
        self
    }
}

/// Methods that inspect a command's description.
impl CommandSpec {
    /// Returns the reason why a node refuses the command, or `None` if the node serves it.
    pub(crate) fn refusal(&self) -> Option<&'static str> {
        match self.handler {
            Handler::Refused(reason) => Some(reason),
            _ => None,
        }
    }

    pub(crate) fn control(&self) -> Option<Control> {
        match self.handler {
            Handler::Session(control) => Some(control),
            _ => None,
        }
    }

    pub(crate) fn usage_in(&self, request: &Request) -> Usage {
        self.usage_with_options
            .map_or(self.signature.usage, |usage| usage(request))
    }

    /// True if all forms of the command have `flag`.
    pub(crate) fn has(&self, flag: Flags) -> bool {
        self.flags.has(flag)
    }

    pub(crate) fn flags_in(&self, request: &Request) -> Flags {
        let forms = self.forms.iter();
        forms
            .filter(|(_, phrases)| phrases.iter().any(|it| request.continues_with(it)))
            .fold(self.flags, |all, (flags, _)| all.union(*flags))
    }

    /// True if the port serves some subcommands of this command, but not that of `request`.
    pub(crate) fn lacks_subcommand(&self, request: &Request) -> bool {
        request.count() > 1
            && self.served_subcommands().next().is_some()
            && !self.flags_in(request).has(Flags::SERVED)
    }

    /// Iterates over the served subcommands. Yields nothing for a command that is served or refused
    /// as a whole.
    pub(super) fn served_subcommands(&self) -> impl Iterator<Item = &'static str> {
        let served = self.forms.iter().filter(|it| it.0.has(Flags::SERVED));
        served.flat_map(|(_, names)| *names).copied()
    }

    /// True if the command's reads count as hits and misses.
    pub(crate) fn counts_lookups(&self, usage: Usage) -> bool {
        // An option makes the command return the old value, as in SET with GET.
        let has_read_option = usage == Usage::LocalUpdate && self.signature.usage != usage;
        matches!(usage, Usage::Read | Usage::Combine) || has_read_option || self.has(Flags::LOOKUP)
    }

    /// True if the command itself may add data to one of its keys. False for scripts, whose calls
    /// are judged separately.
    pub(crate) fn may_add(&self) -> bool {
        let usage = self.signature.usage;
        usage.writes()
            && !usage.needs_script_grant()
            && self.signature.keys != KeyPlaces::Keyless
            && !self.has(Flags::REMOVES.union(Flags::TOUCHES))
    }

    pub(crate) fn is_for_scripts(&self) -> bool {
        let usage = self.signature.usage;
        self.has(Flags::IN_SCRIPTS)
            || !(usage.stays_at_node() || usage.needs_script_grant() || self.has(Flags::WATCHES))
    }
}
