//! The blocking commands, such as BLPOP, which wait if they find no data.
//!
//! The commands' handlers never wait. Instead, the client's connection discards an empty reply, and
//! repeats the command when the command's keys have changed.

use std::time::Duration;

use super::streams::reading::ReadOptions;
use crate::core::wire::relay::AwaitedParts;
use crate::core::write::score::Score;
use crate::redis::resp::doubles;
use crate::redis::resp::error::{CommandError, CommandResult, NEGATIVE_TIMEOUT};
use crate::redis::resp::request::Request;

/// The kind of a blocking command: where its timeout is, and what it waits for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Blocking {
    /// A pop such as BLPOP, whose timeout follows its keys.
    Pop(AwaitedParts),
    /// A pop such as BLMPOP, whose timeout precedes its keys.
    MultiPop(AwaitedParts),
    /// A move between lists, such as BLMOVE. Its timeout is the last argument, and it waits only
    /// for its source key.
    Move,
    /// XREAD, which waits only with its option BLOCK.
    Read,
}

impl Blocking {
    pub(crate) fn applies_to(self, request: &Request) -> bool {
        !matches!(self, Self::Read)
            || ReadOptions::parse(request).is_ok_and(|it| it.block_ms.is_some())
    }

    /// Parses the command's timeout. Returns `None` if it waits indefinitely.
    pub(crate) fn timeout(self, request: &Request) -> CommandResult<Option<Duration>> {
        let timeout = match self {
            Self::Pop(_) | Self::Move => seconds(request.argument(request.count() - 1))?,
            Self::MultiPop(_) => seconds(request.argument(1))?,
            Self::Read => Duration::from_millis(ReadOptions::parse(request)?.block_ms.unwrap_or(0)),
        };
        Ok(Some(timeout).filter(|it| !it.is_zero()))
    }

    /// Returns what the command waits for at each key, in order; any further keys are not awaited.
    /// Returns `None` for an XREAD that still has the ID `$`.
    pub(crate) fn wanted(self, request: &Request) -> Option<Vec<AwaitedParts>> {
        match self {
            Self::Pop(wanted) | Self::MultiPop(wanted) => Some(vec![wanted; request.count()]),
            Self::Move => Some(vec![AwaitedParts::Element]),
            Self::Read => {
                let ids = ReadOptions::parse(request).ok()?.ids(request);
                ids.map(|it| it.ok()?.map(AwaitedParts::EntryAfter))
                    .collect()
            }
        }
    }

    /// True if `reply` shows that the command has found nothing, and must keep waiting. In that
    /// case XREAD's reply holds the IDs to wait after, and those IDs replace the IDs in `request`.
    pub(crate) fn goes_on_after(self, reply: &[u8], request: &mut Request) -> bool {
        match (self, reply) {
            (Self::Read, [b'+', ids @ .., b'\r', b'\n']) => {
                let ids: Vec<_> = ids.split(|it| *it == b' ').collect();
                let kept = request
                    .arguments(0)
                    .take(request.count().saturating_sub(ids.len()));
                *request = Request::of(kept.chain(ids).map(Vec::from).collect());
                true
            }
            (_, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n") => true,
            _ => false,
        }
    }
}

/// Parses the timeout of a pop.
pub(super) fn seconds(text: &[u8]) -> CommandResult<Duration> {
    const SECONDS_MAX: f64 = 9.2e15;
    match doubles::parse(text).map(Score::get) {
        None => Err(CommandError::invalid(
            "timeout is not a float or out of range",
        )),
        Some(..0.0) => Err(NEGATIVE_TIMEOUT),
        Some(SECONDS_MAX..) => Err(CommandError::invalid("timeout is out of range")),
        Some(0.0) => Ok(Duration::ZERO),
        // A timeout that rounded down to zero would mean no timeout.
        Some(seconds) => Ok(Duration::from_secs_f64(seconds.max(0.001))),
    }
}
