//! The list of all commands that the port serves.

use futures::future::LocalBoxFuture;

use self::Handler::{
    Discard, Edit, Evaluate, Exec, Immediate, Multi, Query, Quit, Reset, Unwatch, Watch,
};
use super::call::{Call, Context};
use super::channels::Topic;
use super::commands::edits::EditCommand;
use super::commands::expiry::TimeUnit::{Millis, Seconds, UnixMillis, UnixSeconds};
use super::commands::questions::Shown::{Both, Content, ContentLength, Name, Presence};
use super::commands::questions::{KeyFact, Question};
use super::commands::sets::Combination;
use super::commands::sorted_sets::RangeBy;
use super::commands::{
    client, edits, expiry, info, keys, part_decisions, publishing, rename, scans, scripts,
    sentinel, server, set, sets, sorted_sets, strings,
};
use super::error::CommandResult;
use super::request::is_word;
use super::signature::KeyPlaces::{self, AfterUsage, Counted, Each, First, Keyless, Pairs};
use super::signature::Signature;
use super::signature::Usage::{
    self, Combine, Count, GlobalUpdate, History, LocalReplace, LocalUpdate, Login, Nothing, Read,
    ReadScript, Replace, Script, ScriptCache, Subscription, Update, Write,
};
use crate::core::request::RedisType::{Hash, Set, SortedSet};
use crate::core::wire::relay::ScriptUse;

/// The way in which a command is executed. The session itself acts on all but the first five.
#[derive(Debug, Clone, Copy)]
pub(super) enum Handler {
    Awaited(for<'a> fn(&'a mut Context<'_>, Call<'a>) -> LocalBoxFuture<'a, CommandResult>),
    Immediate(fn(&mut Context, Call) -> CommandResult),
    Query(fn(Call) -> CommandResult<Question>),
    Edit(EditCommand),
    Evaluate(ScriptUse),
    Watch,
    Unwatch,
    Reset,
    Multi,
    Exec,
    Discard,
    Quit,
}

#[derive(Debug)]
pub(super) struct Command {
    pub(super) signature: Signature,
    pub(super) handler: Handler,
}

const fn command(
    name: &'static str,
    arity: i8,
    keys: KeyPlaces,
    usage: Usage,
    handler: Handler,
) -> Command {
    Command {
        signature: Signature {
            name,
            arity,
            keys,
            usage,
        },
        handler,
    }
}

macro_rules! awaited {
    ($function:path $(, $argument:expr)*) => {
        Handler::Awaited(|context, call| Box::pin($function(context, call $(, $argument)*)))
    };
}

macro_rules! fact {
    ($fact:expr) => {
        Query(|_| Ok(Question::about($fact)))
    };
}

/// Returns the index of a command in [`COMMANDS`].
pub(super) fn find(name: &[u8]) -> Option<usize> {
    COMMANDS
        .iter()
        .position(|it| is_word(name, it.signature.name))
}

/// The commands from this one on need a site.
const FIRST_OF_SITES: &str = "WATCH";

/// Returns the commands that a node serves, which are the first of [`COMMANDS`].
pub(super) fn served(has_site: bool) -> impl Iterator<Item = Signature> {
    let all = COMMANDS.iter().map(|it| it.signature);
    all.take_while(move |it| has_site || it.name != FIRST_OF_SITES)
}

/// The most frequent commands come first. One that uses keys without naming them checks its grants
/// itself.
#[rustfmt::skip] // One command per line, so that it reads as a table.
pub(super) static COMMANDS: &[Command] = &[
    command("GET", 2, First, Read, awaited!(strings::get)),
    command("SET", -3, First, Write, awaited!(set::set)),
    command("SETEX", 4, First, Replace, awaited!(set::setex, Seconds)),
    command("PSETEX", 4, First, Replace, awaited!(set::setex, Millis)),
    command("MGET", -2, Each, Read, awaited!(strings::mget)),
    command("MSET", -3, Pairs, Write, awaited!(set::mset)),
    command("GETEX", -2, First, Update, awaited!(strings::getex)),
    command("STRLEN", 2, First, Read, awaited!(strings::strlen)),
    command("GETRANGE", 4, First, Read, awaited!(strings::getrange)),
    command("SUBSTR", 4, First, Read, awaited!(strings::getrange)),
    command("INCR", 2, First, Count, awaited!(strings::incr, 1)),
    command("DECR", 2, First, Count, awaited!(strings::incr, -1)),
    command("INCRBY", 3, First, Count, awaited!(strings::incrby, 1)),
    command("DECRBY", 3, First, Count, awaited!(strings::incrby, -1)),
    command("SETNX", 3, First, LocalReplace, awaited!(set::setnx)),
    command("GETSET", 3, First, LocalUpdate, awaited!(set::getset)),
    command("GETDEL", 2, First, LocalUpdate, awaited!(strings::getdel)),

    command("DEL", -2, Each, Write, awaited!(keys::del)),
    command("UNLINK", -2, Each, Write, awaited!(keys::del)),
    command("EXISTS", -2, Each, Read, awaited!(keys::exists)),
    command("TOUCH", -2, Each, Read, awaited!(keys::exists)),
    command("TYPE", 2, First, Read, fact!(KeyFact::Type)),
    command("MEMORY", -2, AfterUsage, Read, Query(keys::memory)),
    command("RENAME", 3, Each, Update, awaited!(rename::rename)),
    command("EXPIRE", -3, First, Write, awaited!(expiry::expire, Seconds)),
    command("PEXPIRE", -3, First, Write, awaited!(expiry::expire, Millis)),
    command("EXPIREAT", -3, First, Write, awaited!(expiry::expire, UnixSeconds)),
    command("PEXPIREAT", -3, First, Write, awaited!(expiry::expire, UnixMillis)),
    command("PERSIST", 2, First, Update, awaited!(expiry::persist)),
    command("TTL", 2, First, Read, fact!(KeyFact::TimeLeft(1_000))),
    command("PTTL", 2, First, Read, fact!(KeyFact::TimeLeft(1))),
    command("EXPIRETIME", 2, First, Read, fact!(KeyFact::Deadline(1_000))),
    command("PEXPIRETIME", 2, First, Read, fact!(KeyFact::Deadline(1))),
    command("SCAN", -2, Keyless, Read, awaited!(scans::scan)),
    command("KEYS", 2, Keyless, Read, awaited!(scans::keys)),
    command("DBSIZE", 1, Keyless, Read, awaited!(scans::dbsize)),
    command("FLUSHDB", -1, Keyless, Update, awaited!(scans::flushdb)),
    command("FLUSHALL", -1, Keyless, Update, awaited!(scans::flushall)),

    command("HSET", -4, First, Update, Edit(EditCommand::Hset)),
    command("HMSET", -4, First, Replace, Edit(EditCommand::Hmset)),
    command("HDEL", -3, First, Update, Edit(EditCommand::Remove(Hash))),
    command("HGET", 3, First, Read, Query(|call| Ok(Question::for_part(call, Hash, Content)))),
    command("HMGET", -3, First, Read, Query(|call| Ok(Question::for_parts(call, Hash, Content)))),
    command("HEXISTS", 3, First, Read, Query(|call| Ok(Question::for_part(call, Hash, Presence)))),
    command("HSTRLEN", 3, First, Read, Query(|call| Ok(Question::for_part(call, Hash, ContentLength)))),
    command("HGETALL", 2, First, Read, Query(|_| Ok(Question::for_all(Hash, Both)))),
    command("HKEYS", 2, First, Read, Query(|_| Ok(Question::for_all(Hash, Name)))),
    command("HVALS", 2, First, Read, Query(|_| Ok(Question::for_all(Hash, Content)))),
    command("HLEN", 2, First, Read, fact!(KeyFact::Length(Hash))),
    command("HSCAN", -3, First, Read, awaited!(scans::scan_parts, Hash)),

    command("SADD", -3, First, Update, Edit(EditCommand::Sadd)),
    command("SREM", -3, First, Update, Edit(EditCommand::Remove(Set))),
    command("SMEMBERS", 2, First, Read, Query(|_| Ok(Question::for_all(Set, Name)))),
    command("SISMEMBER", 3, First, Read, Query(|call| Ok(Question::for_part(call, Set, Presence)))),
    command("SMISMEMBER", -3, First, Read, Query(|call| Ok(Question::for_parts(call, Set, Presence)))),
    command("SCARD", 2, First, Read, fact!(KeyFact::Length(Set))),
    command("SRANDMEMBER", -2, First, Read, Query(sets::srandmember)),
    command("SUNION", -2, Each, Combine, awaited!(sets::combine, Combination::Union)),
    command("SINTER", -2, Each, Combine, awaited!(sets::combine, Combination::Intersection)),
    command("SDIFF", -2, Each, Combine, awaited!(sets::combine, Combination::Difference)),
    command("SSCAN", -3, First, Read, awaited!(scans::scan_parts, Set)),

    command("ZADD", -4, First, Update, Edit(EditCommand::Zadd)),
    command("ZREM", -3, First, Update, Edit(EditCommand::Remove(SortedSet))),
    command("ZREMRANGEBYSCORE", 4, First, Update, awaited!(edits::remove_range, RangeBy::Score)),
    command("ZREMRANGEBYRANK", 4, First, Update, awaited!(edits::remove_range, RangeBy::Rank)),
    command("ZREMRANGEBYLEX", 4, First, Update, awaited!(edits::remove_range, RangeBy::Name)),
    command("ZSCORE", 3, First, Read, Query(|call| Ok(Question::for_part(call, SortedSet, Content)))),
    command("ZMSCORE", -3, First, Read, Query(|call| Ok(Question::for_parts(call, SortedSet, Content)))),
    command("ZCARD", 2, First, Read, fact!(KeyFact::Length(SortedSet))),
    command("ZCOUNT", 4, First, Read, Query(|call| sorted_sets::count(call, RangeBy::Score))),
    command("ZLEXCOUNT", 4, First, Read, Query(|call| sorted_sets::count(call, RangeBy::Name))),
    command("ZRANK", 3, First, Read, Query(|call| Ok(sorted_sets::rank(call, false)))),
    command("ZREVRANK", 3, First, Read, Query(|call| Ok(sorted_sets::rank(call, true)))),
    command("ZRANGE", -4, First, Read, Query(|call| sorted_sets::range(call, None, false))),
    command("ZREVRANGE", -4, First, Read, Query(|call| sorted_sets::range(call, Some(RangeBy::Rank), true))),
    command("ZRANGEBYSCORE", -4, First, Read, Query(|call| sorted_sets::range(call, Some(RangeBy::Score), false))),
    command("ZREVRANGEBYSCORE", -4, First, Read, Query(|call| sorted_sets::range(call, Some(RangeBy::Score), true))),
    command("ZRANGEBYLEX", -4, First, Read, Query(|call| sorted_sets::range(call, Some(RangeBy::Name), false))),
    command("ZREVRANGEBYLEX", -4, First, Read, Query(|call| sorted_sets::range(call, Some(RangeBy::Name), true))),
    command("ZSCAN", -3, First, Read, awaited!(scans::scan_parts, SortedSet)),

    command("HELLO", -1, Keyless, Login, Immediate(client::hello)),
    command("AUTH", -2, Keyless, Login, Immediate(client::auth)),
    command("QUIT", -1, Keyless, Login, Quit),
    command("SELECT", 2, Keyless, Nothing, Immediate(client::select)),
    command("PING", -1, Keyless, Nothing, awaited!(client::ping)),
    command("ECHO", 2, Keyless, Nothing, Immediate(client::echo)),
    command("CLIENT", -2, Keyless, Nothing, Immediate(client::client)),
    command("TIME", 1, Keyless, Nothing, Immediate(server::time)),
    command("INFO", -1, Keyless, Nothing, awaited!(info::info)),
    command("COMMAND", -1, Keyless, Nothing, awaited!(server::command)),
    command("CONFIG", -2, Keyless, Nothing, awaited!(server::config)),
    command("MULTI", 1, Keyless, Nothing, Multi),
    command("EXEC", 1, Keyless, Nothing, Exec),
    command("DISCARD", 1, Keyless, Nothing, Discard),
    command("UNWATCH", 1, Keyless, Nothing, Unwatch),
    command("RESET", 1, Keyless, Login, Reset),
    command("WAIT", 3, Keyless, Nothing, awaited!(client::wait)),
    command("CLUSTER", -2, Keyless, Nothing, Immediate(server::cluster)),
    command("READONLY", 1, Keyless, Nothing, Immediate(server::cluster)),
    command("READWRITE", 1, Keyless, Nothing, Immediate(server::cluster)),
    command("ASKING", 1, Keyless, Nothing, Immediate(server::cluster)),
    command("CAUSET.TOKEN", 1, Keyless, History, Immediate(client::token)),
    command("CAUSET.AWAIT", 3, Keyless, Nothing, awaited!(client::await_token)),

    command(FIRST_OF_SITES, -2, Each, Read, Watch),
    command("HSETNX", 4, First, LocalUpdate, awaited!(part_decisions::hsetnx)),
    command("HINCRBY", 4, First, GlobalUpdate, awaited!(part_decisions::hincrby)),
    command("ZINCRBY", 4, First, GlobalUpdate, awaited!(part_decisions::zincrby)),
    command("SUNIONSTORE", -3, Each, Update, awaited!(sets::store, Combination::Union)),
    command("SINTERSTORE", -3, Each, Update, awaited!(sets::store, Combination::Intersection)),
    command("SDIFFSTORE", -3, Each, Update, awaited!(sets::store, Combination::Difference)),
    command("SENTINEL", -2, Keyless, Nothing, Immediate(sentinel::sentinel)),
    command("ROLE", 1, Keyless, Nothing, Immediate(sentinel::role)),
    command("EVALSHA", -3, Counted, Script, Evaluate(ScriptUse::Called)),
    command("EVAL", -3, Counted, Script, Evaluate(ScriptUse::Evaluated)),
    command("EVALSHA_RO", -3, Counted, ReadScript, Evaluate(ScriptUse::Called)),
    command("EVAL_RO", -3, Counted, ReadScript, Evaluate(ScriptUse::Evaluated)),
    command("SCRIPT", -2, Keyless, ScriptCache, awaited!(scripts::script)),
    command("PUBLISH", 3, Keyless, Write, awaited!(publishing::publish)),
    command("SUBSCRIBE", -2, Keyless, Subscription, awaited!(publishing::subscribe, Topic::Channel)),
    command("PSUBSCRIBE", -2, Keyless, Subscription, awaited!(publishing::subscribe, Topic::Pattern)),
    command("UNSUBSCRIBE", -1, Keyless, Subscription, Immediate(|context, call| publishing::unsubscribe(context, call, Topic::Channel))),
    command("PUNSUBSCRIBE", -1, Keyless, Subscription, Immediate(|context, call| publishing::unsubscribe(context, call, Topic::Pattern))),
];
