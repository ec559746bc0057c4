//! The command table. It has one row for each command of Redis 7.0, served or not, and for a few
//! commands of later Redis releases.
//!
//! No other module tells commands apart by their names. COMMAND, the refusals, the import's dry run
//! and the manual's list all come from these rows. A command that uses keys without naming them
//! checks its grants itself.

mod index;

pub(crate) use self::index::{Row, find, rows};
use super::bitmaps::{self, fields};
use super::blocking::Blocking::{self, MultiPop, Pop};
use super::keys::{self, expiry, rename, scans, watch};
use super::ops::edits::{self, EditCommand};
use super::ops::lifetime::TimeUnit::{Millis, Seconds, UnixMillis, UnixSeconds};
use super::ops::pops;
use super::ops::queries::Shown::{Both, Content, ContentLength, Name, Presence};
use super::ops::queries::{KeyFact, Query};
use super::publishing::{self, survey};
use super::server::{self, info, sentinel, slow_log};
use super::sets::{self, Combination};
use super::sharing::{Sharing, SingleWrite};
use super::signature::KeyPlaces::{
    AfterUsage, BeforeTimeout, Copied, Counted, Each, First, FirstTwo, FromSecond, Keyless, Moved,
    Pairs, Sources, Streams, TargetAndSources,
};
use super::sorted_sets::{self, RangeBy, combinations};
use super::spec::Handler::{self, Ask, Edit, Evaluate, Immediate, OnString, Session};
use super::spec::{CommandSpec, Control, Flags, command, refused};
use super::streams::{self, reading};
use super::strings::{self, set};
use super::{client, hashes, increments, lists, reasons, scripts};
use crate::core::request::RedisType::{Hash, List, Set, SortedSet, Stream};
use crate::core::request::ScoreOptions;
use crate::core::wire::relay::AwaitedParts::{Element, Member};
use crate::core::wire::relay::ScriptUse;
use crate::core::write::element::ListEnd::{Head, Tail};
use crate::redis::pubsub::channels::Topic;
use crate::redis::state::usage::Usage::{
    Add, Combine, Count, History, LocalReplace, LocalUpdate, Login, Nothing, Read, ReadScript,
    Replace, Script, ScriptCache, Subscription, Update, Write,
};

macro_rules! awaited {
    ($function:path $(, $argument:expr)*) => {
        Handler::Awaited(|context, call| {
            Box::pin(async move { $function(context, call $(, $argument)*).await.map(Into::into) })
        })
    };
}

macro_rules! fact {
    ($fact:expr) => {
        Ask(|_| Ok(Query::about($fact)))
    };
}

/// The sections of the table, with their titles in the manual.
static GROUPS: &[(&str, &[CommandSpec])] = &[
    ("Strings", STRINGS),
    ("Keys", KEYS),
    ("Hashes", HASHES),
    ("Sets", SETS),
    ("Sorted sets", SORTED_SETS),
    ("Lists", LISTS),
    ("Streams", STREAMS),
    ("Bitmaps", BITMAPS),
    ("HyperLogLog and GEO", OTHER_TYPES),
    ("Transactions", TRANSACTIONS),
    ("Scripts", SCRIPTS),
    ("Publishing", PUBLISHING),
    ("Connection", CONNECTION),
    ("Server", SERVER),
];

/// The table's entry for all unknown commands. The statistics show this entry's name instead of the
/// client's text, which could be anything, even an access token.
static UNKNOWN: CommandSpec = refused("unknown", reasons::UNKNOWN).with(Flags::UNKNOWN);

#[rustfmt::skip]
const STRINGS: &[CommandSpec] = &[
    command("GET", 2, First, Read, awaited!(strings::get))
        .sharing(Sharing::Value)
        .with_forms(&[(Flags::PROBE, &["__Booksleeve_TieBreak"])]),
    command("SET", -3, First, Write, awaited!(set::set)).with(Flags::ADDS)
        .with_options(set::usage).grouped_if(set::exchanges_integer)
        .sharing(Sharing::Write(SingleWrite::Set)),
    command("SETEX", 4, First, Replace, awaited!(set::setex, Seconds)).with(Flags::ADDS)
        .sharing(Sharing::Write(SingleWrite::SetFor(Seconds))),
    command("PSETEX", 4, First, Replace, awaited!(set::setex, Millis)).with(Flags::ADDS)
        .sharing(Sharing::Write(SingleWrite::SetFor(Millis))),
    command("MGET", -2, Each, Read, awaited!(strings::mget)),
    command("MSET", -3, Pairs, Write, awaited!(set::mset)).with(Flags::ADDS),
    command("GETEX", -2, First, Update, awaited!(strings::getex))
        .with(Flags::LOOKUP).with(Flags::TOUCHES),
    command("STRLEN", 2, First, Read, awaited!(strings::strlen)),
    command("GETRANGE", 4, First, Read, OnString(strings::getrange)),
    command("SUBSTR", 4, First, Read, OnString(strings::getrange)),
    command("INCR", 2, First, Count, awaited!(strings::incr, 1))
        .with(Flags::CARRIES_EXPIRY).sharing(Sharing::Write(SingleWrite::Increment(1))),
    command("DECR", 2, First, Count, awaited!(strings::incr, -1))
        .with(Flags::CARRIES_EXPIRY).sharing(Sharing::Write(SingleWrite::Increment(-1))),
    command("INCRBY", 3, First, Count, awaited!(strings::incr, 1))
        .with(Flags::CARRIES_EXPIRY).sharing(Sharing::Write(SingleWrite::Increment(1))),
    command("DECRBY", 3, First, Count, awaited!(strings::incr, -1))
        .with(Flags::CARRIES_EXPIRY).sharing(Sharing::Write(SingleWrite::Increment(-1))),
    command("SETNX", 3, First, LocalReplace, awaited!(set::setnx)),
    command("GETSET", 3, First, LocalUpdate, awaited!(set::getset)).with(Flags::LOOKUP)
        .grouped_if(set::exchanges_integer),
    command("GETDEL", 2, First, LocalUpdate, awaited!(strings::getdel))
        .with(Flags::REMOVES).with(Flags::LOOKUP),
    command("INCRBYFLOAT", 3, First, Add, awaited!(increments::incrbyfloat)),
    command("MSETNX", -3, Pairs, LocalReplace, awaited!(set::msetnx)),
    command("APPEND", 3, First, LocalUpdate, OnString(|call| Ok(strings::append(call))))
        .with(Flags::COPIES),
    command("SETRANGE", 4, First, LocalUpdate, OnString(strings::setrange))
        .with(Flags::PADS),
    refused("LCS", reasons::COMPUTATIONS),
];

#[rustfmt::skip]
const KEYS: &[CommandSpec] = &[
    command("DEL", -2, Each, Write, awaited!(keys::del)).with(Flags::REMOVES)
        .sharing(Sharing::Write(SingleWrite::Delete)).with(Flags::DELETES),
    command("UNLINK", -2, Each, Write, awaited!(keys::del)).with(Flags::REMOVES)
        .sharing(Sharing::Write(SingleWrite::Delete)).with(Flags::DELETES),
    command("EXISTS", -2, Each, Read, awaited!(keys::exists)).with(Flags::OUTLINES)
        .sharing(Sharing::Query(|_| Ok(Query::about(KeyFact::Exists)))),
    command("TOUCH", -2, Each, Read, awaited!(keys::exists)).with(Flags::OUTLINES),
    command("TYPE", 2, First, Read, fact!(KeyFact::Type)).with(Flags::OUTLINES),
    command("MEMORY", -2, AfterUsage, Read, Ask(keys::memory)).with(Flags::OUTLINES)
        .with(Flags::PROBE)
        .with(Flags::OPERATIONAL)
        .with_forms(&[(Flags::SERVED, &["USAGE"])]),
    command("RENAME", 3, Each, Update, awaited!(rename::rename)).with(Flags::COPIES),
    command("EXPIRE", -3, First, Write, awaited!(expiry::expire, Seconds)).with(Flags::ADDS)
        .with_options(expiry::usage).with(Flags::TOUCHES)
        .sharing(Sharing::Write(SingleWrite::Expire(Seconds))),
    command("PEXPIRE", -3, First, Write, awaited!(expiry::expire, Millis)).with(Flags::ADDS)
        .with_options(expiry::usage).with(Flags::TOUCHES)
        .sharing(Sharing::Write(SingleWrite::Expire(Millis))),
    command("EXPIREAT", -3, First, Write, awaited!(expiry::expire, UnixSeconds))
        .with_options(expiry::usage).with(Flags::TOUCHES),
    command("PEXPIREAT", -3, First, Write, awaited!(expiry::expire, UnixMillis))
        .with_options(expiry::usage).with(Flags::TOUCHES),
    command("PERSIST", 2, First, Update, awaited!(expiry::persist)).with(Flags::TOUCHES),
    command("TTL", 2, First, Read, fact!(KeyFact::TimeLeft(1_000))).with(Flags::OUTLINES),
    command("PTTL", 2, First, Read, fact!(KeyFact::TimeLeft(1))).with(Flags::OUTLINES),
    command("EXPIRETIME", 2, First, Read, fact!(KeyFact::Deadline(1_000))).with(Flags::OUTLINES),
    command("PEXPIRETIME", 2, First, Read, fact!(KeyFact::Deadline(1))).with(Flags::OUTLINES),
    command("SCAN", -2, Keyless, Read, awaited!(scans::scan)).with(Flags::SCAN),
    command("KEYS", 2, Keyless, Read, awaited!(scans::keys)).with(Flags::ALL_KEYS),
    command("DBSIZE", 1, Keyless, Read, awaited!(scans::dbsize)).with(Flags::ALL_KEYS),
    command("FLUSHDB", -1, Keyless, Update, awaited!(scans::flushdb))
        .with(Flags::FLUSHES).with(Flags::SWEEPS).with(Flags::ALL_KEYS),
    command("FLUSHALL", -1, Keyless, Update, awaited!(scans::flushall))
        .with(Flags::SWEEPS).with(Flags::ALL_KEYS),
    command("RANDOMKEY", 1, Keyless, Read, awaited!(scans::randomkey)),
    command("RENAMENX", 3, Each, LocalUpdate, awaited!(rename::renamenx))
        .with(Flags::COPIES),
    command("COPY", -3, Copied, LocalUpdate, awaited!(rename::copy))
        .with(Flags::COPIES),
    command("MOVE", 3, Moved, LocalUpdate, awaited!(rename::move_key))
        .with(Flags::COPIES),
    refused("DUMP", reasons::ENCODINGS),
    refused("MIGRATE", reasons::ENCODINGS),
    refused("OBJECT", reasons::INTERNALS).with(Flags::PROBE).with(Flags::OPERATIONAL),
    refused("RESTORE", reasons::ENCODINGS),
    refused("SORT", reasons::COMPUTATIONS),
    refused("SORT_RO", reasons::COMPUTATIONS),
];

#[rustfmt::skip]
const HASHES: &[CommandSpec] = &[
    command("HSET", -4, First, Update, Edit(EditCommand::Hset)).with(Flags::ADDS)
        .with(Flags::CARRIES_EXPIRY),
    command("HMSET", -4, First, Replace, Edit(EditCommand::Hmset)).with(Flags::ADDS)
        .with(Flags::CARRIES_EXPIRY),
    command("HDEL", -3, First, Update, Edit(EditCommand::Remove(Hash))).with(Flags::REMOVES),
    command("HGET", 3, First, Read, Ask(|call| Ok(Query::for_part(call, Hash, Content))))
        .with(Flags::VALUES),
    command("HMGET", -3, First, Read, Ask(|call| Ok(Query::for_parts(call, Hash, Content))))
        .with(Flags::VALUES),
    command("HEXISTS", 3, First, Read, Ask(|call| Ok(Query::for_part(call, Hash, Presence)))),
    command("HSTRLEN", 3, First, Read, Ask(|call| Ok(Query::for_part(call, Hash, ContentLength)))),
    command("HGETALL", 2, First, Read, Ask(|_| Ok(Query::for_all(Hash, Both)))).with(Flags::VALUES),
    command("HKEYS", 2, First, Read, Ask(|_| Ok(Query::for_all(Hash, Name)))),
    command("HVALS", 2, First, Read, Ask(|_| Ok(Query::for_all(Hash, Content))))
        .with(Flags::VALUES),
    command("HLEN", 2, First, Read, fact!(KeyFact::Length(Hash))),
    command("HSCAN", -3, First, Read, awaited!(scans::scan_parts, Hash)).with(Flags::SCAN)
        .with(Flags::VALUES),
    command("HSETNX", 4, First, LocalUpdate, awaited!(hashes::hsetnx))
        .with(Flags::LOOKUP),
    command("HINCRBY", 4, First, Add, awaited!(increments::hincrby))
        .with(Flags::CARRIES_EXPIRY).sharing(Sharing::Write(SingleWrite::IncrementPart(Hash))),
    command("HINCRBYFLOAT", 4, First, Add, awaited!(increments::hincrbyfloat)),
    command("HRANDFIELD", -2, First, Read, Ask(|call| Query::for_sample(call, Hash, Some("WITHVALUES")))),
    refused("HEXPIRE", reasons::LATER),
    refused("HGETDEL", reasons::LATER),
    refused("HGETEX", reasons::LATER),
    refused("HPEXPIRE", reasons::LATER),
    refused("HSETEX", reasons::LATER),
    refused("HTTL", reasons::LATER),
];

#[rustfmt::skip]
const SETS: &[CommandSpec] = &[
    command("SADD", -3, First, Update, Edit(EditCommand::Sadd)).with(Flags::ADDS)
        .with(Flags::CARRIES_EXPIRY),
    command("SREM", -3, First, Update, Edit(EditCommand::Remove(Set))).with(Flags::REMOVES),
    command("SMEMBERS", 2, First, Read, Ask(|_| Ok(Query::for_all(Set, Name)))).with(Flags::LISTS),
    command("SISMEMBER", 3, First, Read, Ask(|call| Ok(Query::for_part(call, Set, Presence)))),
    command("SMISMEMBER", -3, First, Read, Ask(|call| Ok(Query::for_parts(call, Set, Presence)))),
    command("SCARD", 2, First, Read, fact!(KeyFact::Length(Set))),
    command("SRANDMEMBER", -2, First, Read, Ask(|call| Query::for_sample(call, Set, None))),
    command("SUNION", -2, Each, Combine, awaited!(sets::combine, Combination::Union))
        .with(Flags::LISTS),
    command("SINTER", -2, Each, Combine, awaited!(sets::combine, Combination::Intersection))
        .with(Flags::LISTS),
    command("SDIFF", -2, Each, Combine, awaited!(sets::combine, Combination::Difference))
        .with(Flags::LISTS),
    command("SSCAN", -3, First, Read, awaited!(scans::scan_parts, Set)).with(Flags::SCAN)
        .with(Flags::LISTS),
    command("SUNIONSTORE", -3, Each, Update, awaited!(sets::store, Combination::Union))
        .with(Flags::COPIES).with(Flags::LISTS),
    command("SINTERSTORE", -3, Each, Update, awaited!(sets::store, Combination::Intersection))
        .with(Flags::COPIES).with(Flags::LISTS),
    command("SDIFFSTORE", -3, Each, Update, awaited!(sets::store, Combination::Difference))
        .with(Flags::COPIES).with(Flags::LISTS),
    command("SINTERCARD", -3, Sources, Combine, awaited!(combinations::sintercard)),
    command("SMOVE", 4, FirstTwo, LocalUpdate, awaited!(sets::smove)),
    command("SPOP", -2, First, LocalUpdate, awaited!(sets::spop))
        .with(Flags::LISTS).with(Flags::REMOVES).with(Flags::SWEEPS),
];

#[rustfmt::skip]
const SORTED_SETS: &[CommandSpec] = &[
    command("ZADD", -4, First, Update, Edit(EditCommand::Zadd))
        .with(Flags::ADDS).with_options(edits::zadd_usage).with(Flags::CARRIES_EXPIRY),
    command("ZREM", -3, First, Update, Edit(EditCommand::Remove(SortedSet))).with(Flags::REMOVES),
    command("ZREMRANGEBYSCORE", 4, First, Update, awaited!(sorted_sets::remove_range, RangeBy::Score)).with(Flags::REMOVES).with(Flags::SWEEPS),
    command("ZREMRANGEBYRANK", 4, First, Update, awaited!(sorted_sets::remove_range, RangeBy::Rank)).with(Flags::REMOVES).with(Flags::SWEEPS),
    command("ZREMRANGEBYLEX", 4, First, Update, awaited!(sorted_sets::remove_range, RangeBy::Name)).with(Flags::REMOVES).with(Flags::SWEEPS),
    command("ZSCORE", 3, First, Read, Ask(|call| Ok(Query::for_part(call, SortedSet, Content))))
        .with(Flags::VALUES),
    command("ZMSCORE", -3, First, Read, Ask(|call| Ok(Query::for_parts(call, SortedSet, Content))))
        .with(Flags::VALUES),
    command("ZCARD", 2, First, Read, fact!(KeyFact::Length(SortedSet))),
    command("ZCOUNT", 4, First, Read, Ask(|call| sorted_sets::count(call, RangeBy::Score))),
    command("ZLEXCOUNT", 4, First, Read, Ask(|call| sorted_sets::count(call, RangeBy::Name))),
    command("ZRANK", 3, First, Read, Ask(|call| Ok(sorted_sets::rank(call, false)))),
    command("ZREVRANK", 3, First, Read, Ask(|call| Ok(sorted_sets::rank(call, true)))),
    command("ZRANGE", -4, First, Read, Ask(|call| sorted_sets::range(call, None, false)))
        .with(Flags::LISTS),
    command("ZREVRANGE", -4, First, Read, Ask(|call| sorted_sets::range(call, Some(RangeBy::Rank), true)))
        .with(Flags::LISTS),
    command("ZRANGEBYSCORE", -4, First, Read, Ask(|call| sorted_sets::range(call, Some(RangeBy::Score), false)))
        .with(Flags::LISTS),
    command("ZREVRANGEBYSCORE", -4, First, Read, Ask(|call| sorted_sets::range(call, Some(RangeBy::Score), true)))
        .with(Flags::LISTS),
    command("ZRANGEBYLEX", -4, First, Read, Ask(|call| sorted_sets::range(call, Some(RangeBy::Name), false)))
        .with(Flags::LISTS),
    command("ZREVRANGEBYLEX", -4, First, Read, Ask(|call| sorted_sets::range(call, Some(RangeBy::Name), true)))
        .with(Flags::LISTS),
    command("ZSCAN", -3, First, Read, awaited!(scans::scan_parts, SortedSet)).with(Flags::SCAN)
        .with(Flags::LISTS).with(Flags::VALUES),
    command("ZINCRBY", 4, First, Add, awaited!(increments::zincrby, ScoreOptions::default()))
        .sharing(Sharing::Write(SingleWrite::IncrementPart(SortedSet))),
    command("ZRANDMEMBER", -2, First, Read, Ask(|call| Query::for_sample(call, SortedSet, Some("WITHSCORES")))),
    command("ZPOPMIN", -2, First, LocalUpdate, awaited!(sorted_sets::pop, false)).with(Flags::POPS_MEMBERS)
        .with(Flags::LISTS).with(Flags::REMOVES).with(Flags::SWEEPS).with(Flags::VALUES),
    command("ZPOPMAX", -2, First, LocalUpdate, awaited!(sorted_sets::pop, true)).with(Flags::POPS_MEMBERS)
        .with(Flags::LISTS).with(Flags::REMOVES).with(Flags::SWEEPS).with(Flags::VALUES),
    command("ZMPOP", -4, Sources, LocalUpdate, awaited!(sorted_sets::zmpop, false)).with(Flags::POPS_MEMBERS)
        .with(Flags::LISTS).with(Flags::REMOVES).with(Flags::SWEEPS).with(Flags::VALUES),
    command("ZUNION", -3, Sources, Combine, awaited!(combinations::combine, Combination::Union))
        .with(Flags::LISTS),
    command("ZINTER", -3, Sources, Combine, awaited!(combinations::combine, Combination::Intersection))
        .with(Flags::LISTS),
    command("ZDIFF", -3, Sources, Combine, awaited!(combinations::combine, Combination::Difference))
        .with(Flags::LISTS),
    command("ZINTERCARD", -3, Sources, Combine, awaited!(combinations::zintercard)),
    command("ZUNIONSTORE", -4, TargetAndSources, LocalUpdate, awaited!(combinations::store, Combination::Union))
        .with(Flags::COPIES).with(Flags::LISTS),
    command("ZINTERSTORE", -4, TargetAndSources, LocalUpdate, awaited!(combinations::store, Combination::Intersection))
        .with(Flags::COPIES).with(Flags::LISTS),
    command("ZDIFFSTORE", -4, TargetAndSources, LocalUpdate, awaited!(combinations::store, Combination::Difference))
        .with(Flags::COPIES).with(Flags::LISTS),
    command("ZRANGESTORE", -5, FirstTwo, LocalUpdate, awaited!(sorted_sets::store_range))
        .with(Flags::COPIES).with(Flags::LISTS),
    command("BZPOPMIN", -3, BeforeTimeout, LocalUpdate, awaited!(sorted_sets::blocking_pop, false))
        .blocking(Pop(Member)).grouped_if(|_, _| false)
        .with(Flags::LISTS).with(Flags::REMOVES).with(Flags::VALUES),
    command("BZPOPMAX", -3, BeforeTimeout, LocalUpdate, awaited!(sorted_sets::blocking_pop, true))
        .blocking(Pop(Member)).grouped_if(|_, _| false)
        .with(Flags::LISTS).with(Flags::REMOVES).with(Flags::VALUES),
    command("BZMPOP", -5, Counted, LocalUpdate, awaited!(sorted_sets::zmpop, true))
        .blocking(MultiPop(Member)).with(Flags::SWEEPS)
        .with(Flags::LISTS).with(Flags::REMOVES).with(Flags::VALUES),
];

#[rustfmt::skip]
const LISTS: &[CommandSpec] = &[
    command("LPUSH", -3, First, Update, awaited!(lists::push, Head, false))
        .with(Flags::ADDS).grouped_if(lists::is_large_push)
        .sharing(Sharing::Write(SingleWrite::Push(Head))),
    command("RPUSH", -3, First, Update, awaited!(lists::push, Tail, false))
        .with(Flags::ADDS).grouped_if(lists::is_large_push)
        .sharing(Sharing::Write(SingleWrite::Push(Tail))),
    command("LPUSHX", -3, First, Update, awaited!(lists::push, Head, true)).grouped_if(lists::is_large_push),
    command("RPUSHX", -3, First, Update, awaited!(lists::push, Tail, true)).grouped_if(lists::is_large_push),
    command("LLEN", 2, First, Read, fact!(KeyFact::Length(List))),
    command("LRANGE", 4, First, Read, Ask(lists::lrange)),
    command("LINDEX", 3, First, Read, awaited!(lists::lindex))
        .sharing(Sharing::Query(lists::element_query)),
    command("LPOS", -3, First, Read, awaited!(lists::lpos)),
    command("LSET", 4, First, LocalUpdate, awaited!(lists::lset)),
    command("LINSERT", 5, First, LocalUpdate, awaited!(lists::linsert)),
    command("LREM", 4, First, LocalUpdate, awaited!(lists::lrem))
        .grouped_if(lists::removes_many).with(Flags::REMOVES),
    command("LTRIM", 4, First, LocalUpdate, awaited!(lists::ltrim))
        .with(Flags::TRIMS).with(Flags::REMOVES).with(Flags::SWEEPS),
    command("LPOP", -2, First, LocalUpdate, awaited!(lists::pop, Head))
        .grouped_if(pops::has_count).with(Flags::HANDS_OUT).with(Flags::REMOVES),
    command("RPOP", -2, First, LocalUpdate, awaited!(lists::pop, Tail))
        .grouped_if(pops::has_count).with(Flags::HANDS_OUT).with(Flags::REMOVES),
    command("LMPOP", -4, Sources, LocalUpdate, awaited!(lists::lmpop, false))
        .with(Flags::HANDS_OUT).with(Flags::REMOVES).with(Flags::SWEEPS),
    command("LMOVE", 5, FirstTwo, LocalUpdate, awaited!(lists::lmove))
        .with(Flags::HANDS_OUT).with(Flags::REMOVES).with(Flags::MOVES),
    command("RPOPLPUSH", 3, FirstTwo, LocalUpdate, awaited!(lists::rpoplpush))
        .with(Flags::HANDS_OUT).with(Flags::REMOVES).with(Flags::MOVES),
    command("BLPOP", -3, BeforeTimeout, LocalUpdate, awaited!(lists::blocking_pop, Head))
        .blocking(Pop(Element)).grouped_if(|_, _| false).with(Flags::REMOVES),
    command("BRPOP", -3, BeforeTimeout, LocalUpdate, awaited!(lists::blocking_pop, Tail))
        .blocking(Pop(Element)).grouped_if(|_, _| false).with(Flags::REMOVES),
    command("BLMPOP", -5, Counted, LocalUpdate, awaited!(lists::lmpop, true))
        .blocking(MultiPop(Element)).with(Flags::REMOVES).with(Flags::SWEEPS),
    command("BLMOVE", 6, FirstTwo, LocalUpdate, awaited!(lists::lmove))
        .blocking(Blocking::Move).with(Flags::REMOVES).with(Flags::MOVES),
    command("BRPOPLPUSH", 4, FirstTwo, LocalUpdate, awaited!(lists::rpoplpush))
        .blocking(Blocking::Move).with(Flags::REMOVES).with(Flags::MOVES),
];

#[rustfmt::skip]
const STREAMS: &[CommandSpec] = &[
    command("XADD", -5, First, LocalUpdate, awaited!(streams::xadd))
        .grouped_if(streams::has_options).with(Flags::HANDS_OUT),
    command("XDEL", -3, First, LocalUpdate, awaited!(streams::xdel))
        .with(Flags::HANDS_OUT).with(Flags::REMOVES).with(Flags::SWEEPS),
    command("XTRIM", -4, First, LocalUpdate, awaited!(streams::xtrim))
        .with(Flags::HANDS_OUT).with(Flags::REMOVES).with(Flags::SWEEPS),
    command("XLEN", 2, First, Read, fact!(KeyFact::Length(Stream))),
    command("XRANGE", -4, First, Read, Ask(|call| reading::xrange(call, false))),
    command("XREVRANGE", -4, First, Read, Ask(|call| reading::xrange(call, true))),
    command("XREAD", -4, Streams, Read, awaited!(reading::xread)).blocking(Blocking::Read),
    refused("XACK", reasons::CONSUMER_GROUPS),
    refused("XAUTOCLAIM", reasons::CONSUMER_GROUPS),
    refused("XCLAIM", reasons::CONSUMER_GROUPS),
    refused("XGROUP", reasons::CONSUMER_GROUPS),
    refused("XINFO", reasons::CONSUMER_GROUPS),
    refused("XPENDING", reasons::CONSUMER_GROUPS),
    refused("XREADGROUP", reasons::CONSUMER_GROUPS),
    refused("XSETID", reasons::CONSUMER_GROUPS),
];

#[rustfmt::skip]
const BITMAPS: &[CommandSpec] = &[
    command("GETBIT", 3, First, Read, OnString(bitmaps::getbit)),
    command("SETBIT", 4, First, LocalUpdate, OnString(bitmaps::setbit))
        .with(Flags::PADS),
    command("BITCOUNT", -2, First, Read, OnString(|call| Ok(bitmaps::bitcount(call)))),
    command("BITPOS", -3, First, Read, OnString(bitmaps::bitpos)),
    command("BITOP", -4, FromSecond, LocalUpdate, awaited!(bitmaps::bitop))
        .with(Flags::COPIES),
    command("BITFIELD", -2, First, LocalUpdate, awaited!(fields::bitfield, true))
        .with(Flags::PADS),
    command("BITFIELD_RO", -2, First, Read, awaited!(fields::bitfield, false)),
];

#[rustfmt::skip]
const OTHER_TYPES: &[CommandSpec] = &[
    refused("GEOADD", reasons::PLACES),
    refused("GEODIST", reasons::PLACES),
    refused("GEOHASH", reasons::PLACES),
    refused("GEOPOS", reasons::PLACES),
    refused("GEORADIUS", reasons::PLACES),
    refused("GEORADIUSBYMEMBER", reasons::PLACES),
    refused("GEORADIUSBYMEMBER_RO", reasons::PLACES),
    refused("GEORADIUS_RO", reasons::PLACES),
    refused("GEOSEARCH", reasons::PLACES),
    refused("GEOSEARCHSTORE", reasons::PLACES),
    refused("PFADD", reasons::SKETCHES),
    refused("PFCOUNT", reasons::SKETCHES),
    refused("PFDEBUG", reasons::SKETCHES),
    refused("PFMERGE", reasons::SKETCHES),
    refused("PFSELFTEST", reasons::SKETCHES),
];

#[rustfmt::skip]
const TRANSACTIONS: &[CommandSpec] = &[
    command("MULTI", 1, Keyless, Nothing, Session(Control::Multi)),
    command("EXEC", 1, Keyless, Nothing, Session(Control::Exec)),
    command("DISCARD", 1, Keyless, Nothing, Session(Control::Discard)).with(Flags::SETTING),
    command("UNWATCH", 1, Keyless, Nothing, Session(Control::Unwatch)),
    command("WATCH", -2, Each, Read, awaited!(watch::watch))
        .with(Flags::WATCHES),
];

#[rustfmt::skip]
const SCRIPTS: &[CommandSpec] = &[
    command("EVALSHA", -3, Counted, Script, Evaluate(ScriptUse::Called)),
    command("EVAL", -3, Counted, Script, Evaluate(ScriptUse::Evaluated)),
    command("EVALSHA_RO", -3, Counted, ReadScript, Evaluate(ScriptUse::Called)),
    command("EVAL_RO", -3, Counted, ReadScript, Evaluate(ScriptUse::Evaluated)),
    command("SCRIPT", -2, Keyless, ScriptCache, awaited!(scripts::script))
        .with(Flags::OPERATIONAL)
        .with_forms(&[(Flags::SERVED, &["LOAD", "EXISTS", "FLUSH", "KILL"])]),
    refused("FCALL", reasons::FUNCTIONS),
    refused("FCALL_RO", reasons::FUNCTIONS),
    refused("FUNCTION", reasons::FUNCTIONS)
        .with(Flags::OPERATIONAL)
        .with_forms(&[(Flags::PROBE, &["LIST"])]),
];

#[rustfmt::skip]
const PUBLISHING: &[CommandSpec] = &[
    command("PUBLISH", 3, Keyless, Write, awaited!(publishing::publish)).with(Flags::ADDS)
        .sharing(Sharing::Message)
        .with_forms(&[(Flags::PROBE, &["__Booksleeve_MasterChanged"])]),
    command("SUBSCRIBE", -2, Keyless, Subscription, awaited!(publishing::subscribe, Topic::Channel))
        .with(Flags::AT_SENTINEL)
        .with_forms(&[(Flags::PROBE, &["+sentinel", "+switch-master", "__Booksleeve_MasterChanged"])]),
    command("PSUBSCRIBE", -2, Keyless, Subscription, awaited!(publishing::subscribe, Topic::Pattern))
        .with(Flags::AT_SENTINEL),
    command("UNSUBSCRIBE", -1, Keyless, Subscription, Immediate(|context, call| publishing::unsubscribe(context, call, Topic::Channel)))
        .with(Flags::AT_SENTINEL)
        .with(Flags::PROBE),
    command("PUNSUBSCRIBE", -1, Keyless, Subscription, Immediate(|context, call| publishing::unsubscribe(context, call, Topic::Pattern)))
        .with(Flags::AT_SENTINEL)
        .with(Flags::PROBE),
    command("PUBSUB", -2, Keyless, Read, awaited!(survey::pubsub)).with(Flags::OPERATIONAL)
        .with_forms(&[(Flags::SERVED, &["CHANNELS", "NUMSUB", "NUMPAT"])]),
    refused("SPUBLISH", reasons::OTHER_CHANNELS),
    refused("SSUBSCRIBE", reasons::OTHER_CHANNELS),
    refused("SUNSUBSCRIBE", reasons::OTHER_CHANNELS),
];

#[rustfmt::skip]
const CONNECTION: &[CommandSpec] = &[
    command("HELLO", -1, Keyless, Login, Immediate(client::hello)).with(Flags::SETTING)
        .with(Flags::AT_SENTINEL),
    command("AUTH", -2, Keyless, Login, Immediate(client::auth)).with(Flags::SETTING)
        .with(Flags::AT_SENTINEL),
    command("QUIT", -1, Keyless, Login, Session(Control::Quit))
        .with(Flags::AT_SENTINEL)
        .with(Flags::SETTING)
        .with(Flags::WHILE_SUBSCRIBED),
    command("SELECT", 2, Keyless, Nothing, Immediate(client::select))
        .with(Flags::SETTING)
        .with(Flags::SELECTS)
        .with(Flags::IN_SCRIPTS),
    command("PING", -1, Keyless, Nothing, awaited!(client::ping))
        .with(Flags::AT_SENTINEL)
        .with(Flags::IN_SCRIPTS)
        .with(Flags::WHILE_SUBSCRIBED),
    command("ECHO", 2, Keyless, Nothing, Immediate(client::echo)).with(Flags::IN_SCRIPTS),
    command("CLIENT", -2, Keyless, Nothing, awaited!(client::client))
        .with(Flags::AT_SENTINEL)
        .with(Flags::OPERATIONAL)
        .with_forms(&[
            (Flags::SERVED, &["ID", "GETNAME", "SETNAME", "SETINFO", "INFO", "LIST", "KILL"]),
            (Flags::OF_NODE, &["INFO", "LIST", "KILL"]),
            (Flags::PROBE, &["CAPA", "INFO", "LIST", "MAINT_NOTIFICATIONS", "NO-EVICT", "NO-TOUCH"]),
            (Flags::ESSENTIAL, &["TRACKING", "CACHING", "REPLY"]),
            (Flags::SILENCES, &["REPLY OFF", "REPLY SKIP"]),
        ]),
    command("RESET", 1, Keyless, Login, Session(Control::Reset))
        .with(Flags::SETTING)
        .with(Flags::WHILE_SUBSCRIBED),
    command("WAIT", 3, Keyless, Nothing, awaited!(client::wait)),
    command("CAUSET.TOKEN", 1, Keyless, History, Immediate(client::token)),
    command("CAUSET.AWAIT", 3, Keyless, Nothing, awaited!(client::await_token))
        .with(Flags::TIMES_OUT),
    refused("WAITAOF", reasons::DISKS),
];

#[rustfmt::skip]
const SERVER: &[CommandSpec] = &[
    command("TIME", 1, Keyless, Nothing, Immediate(server::time)).with(Flags::IN_SCRIPTS),
    command("INFO", -1, Keyless, Nothing, awaited!(info::info)).with(Flags::IN_SCRIPTS)
        .with(Flags::AT_SENTINEL),
    command("COMMAND", -1, Keyless, Nothing, awaited!(server::command)).with(Flags::PROBE)
        .with(Flags::AT_SENTINEL),
    command("CONFIG", -2, Keyless, Nothing, awaited!(server::config))
        .with(Flags::OPERATIONAL)
        .with_forms(&[(Flags::SERVED, &["GET"])]),
    command("SLOWLOG", -2, Keyless, Nothing, Immediate(slow_log::slow_log))
        .with(Flags::OF_NODE)
        .with(Flags::PROBE)
        .with(Flags::OPERATIONAL)
        .with_forms(&[(Flags::SERVED, &["GET", "LEN", "RESET"])]),
    command("CLUSTER", -2, Keyless, Nothing, Immediate(server::cluster)),
    command("READONLY", 1, Keyless, Nothing, Immediate(server::cluster)),
    command("READWRITE", 1, Keyless, Nothing, Immediate(server::cluster)),
    command("ASKING", 1, Keyless, Nothing, Immediate(server::cluster)),
    command("SENTINEL", -2, Keyless, Nothing, Immediate(sentinel::sentinel))
        .with(Flags::AT_SENTINEL)
        .with_forms(&[
            (Flags::SERVED, &["GET-MASTER-ADDR-BY-NAME", "MASTER", "MASTERS", "SENTINELS", "REPLICAS", "SLAVES"]),
            (Flags::PROBE, &["MASTERS"]),
        ]),
    command("ROLE", 1, Keyless, Nothing, Immediate(sentinel::role))
        .with(Flags::AT_SENTINEL)
        .with(Flags::PROBE),
    refused("ACL", reasons::ACCESS)
        .with(Flags::OPERATIONAL)
        .with_forms(&[(Flags::PROBE, &["WHOAMI"])]),
    refused("BGREWRITEAOF", reasons::SNAPSHOTS).with(Flags::OPERATIONAL),
    refused("BGSAVE", reasons::SNAPSHOTS).with(Flags::OPERATIONAL),
    refused("COMMANDLOG", reasons::LATENCY).with(Flags::PROBE).with(Flags::OPERATIONAL),
    refused("DEBUG", reasons::NOT_SERVED).with(Flags::OPERATIONAL),
    refused("FAILOVER", reasons::REPLICATION).with(Flags::OPERATIONAL),
    refused("LASTSAVE", reasons::SNAPSHOTS).with(Flags::PROBE).with(Flags::OPERATIONAL),
    refused("LATENCY", reasons::LATENCY).with(Flags::PROBE).with(Flags::OPERATIONAL),
    refused("LOLWUT", reasons::NOT_SERVED).with(Flags::OPERATIONAL),
    refused("MODULE", reasons::MODULES)
        .with(Flags::OPERATIONAL)
        .with_forms(&[(Flags::PROBE, &["LIST"])]),
    refused("MONITOR", reasons::MONITORING).with(Flags::OPERATIONAL),
    refused("PSYNC", reasons::REPLICATION).with(Flags::OPERATIONAL),
    refused("REPLCONF", reasons::REPLICATION).with(Flags::OPERATIONAL),
    refused("REPLICAOF", reasons::REPLICATION).with(Flags::OPERATIONAL),
    refused("RESTORE-ASKING", reasons::ENCODINGS),
    refused("SAVE", reasons::SNAPSHOTS).with(Flags::OPERATIONAL),
    refused("SHUTDOWN", reasons::STOPPING).with(Flags::OPERATIONAL),
    refused("SLAVEOF", reasons::REPLICATION).with(Flags::OPERATIONAL),
    refused("SWAPDB", reasons::NOT_SERVED),
    refused("SYNC", reasons::REPLICATION).with(Flags::OPERATIONAL),
];

#[cfg(test)]
mod tests {
    use super::*;

    const MANUAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/redis.md");
    const HEADER: &str = "| group | served | refused |\n|---|---|---|\n";

    fn manual_line(title: &str, specs: &[CommandSpec]) -> String {
        let mut columns: [Vec<String>; 2] = Default::default();
        for spec in specs {
            let column = usize::from(spec.refusal().is_some());
            let name = spec.signature.name.replace('_', "\\_");
            let subcommands: Vec<_> = spec.served_subcommands().collect();
            columns[column].push(match subcommands[..] {
                [] => name,
                _ => format!("{name} ({})", subcommands.join(", ")),
            });
        }
        format!(
            "| {title} | {} |",
            columns.map(|it| it.join(", ")).join(" | ")
        )
    }

    #[test]
    fn the_manual_lists_the_commands_of_the_table() {
        let page = std::fs::read_to_string(MANUAL).unwrap();
        let (before, rest) = page.split_once(HEADER).unwrap();
        let (listed, after) = rest.split_once("\n\n").unwrap();
        let lines: Vec<_> = GROUPS
            .iter()
            .map(|(title, specs)| manual_line(title, specs))
            .collect();
        let expected = lines.join("\n");
        if std::env::var_os("CAUSET_WRITE_MANUAL").is_some() {
            return std::fs::write(MANUAL, format!("{before}{HEADER}{expected}\n\n{after}"))
                .unwrap();
        }
        assert_eq!(
            listed, expected,
            "set CAUSET_WRITE_MANUAL=1 to update the list"
        );
    }

    #[test]
    fn the_manual_gives_the_merge_of_each_write() {
        let page = std::fs::read_to_string(MANUAL).unwrap();
        let table = page
            .split("\n\n")
            .find(|it| it.starts_with("| way |"))
            .unwrap();
        for signature in rows().map(|it| it.spec.signature) {
            let is_write =
                signature.usage.writes() && signature.usage != Script && signature.keys != Keyless;
            assert_eq!(
                table.split([' ', ',']).any(|it| it == signature.name),
                is_write,
                "{}",
                signature.name
            );
        }
    }

    #[test]
    fn each_name_finds_its_own_row_in_any_case_and_no_other_text_does() {
        for row in rows() {
            let name = row.spec.signature.name;
            assert_eq!(find(name.as_bytes()).number, row.number, "{name}");
            assert_eq!(find(name.to_lowercase().as_bytes()).number, row.number);
        }
        for name in ["", "GE", "GET\0", "EVAL\x7fRO", &"GET".repeat(100)] {
            assert!(find(name.as_bytes()).spec.has(Flags::UNKNOWN), "{name}");
        }
    }
}
