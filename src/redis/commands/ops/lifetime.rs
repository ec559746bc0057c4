//! The time-to-live arguments of commands such as SET and EXPIRE.

use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::request::{ClientWrite, Expire};
use crate::core::write::boxes::integer;
use crate::redis::commands::call::Call;
use crate::redis::commands::context::deletion;
use crate::redis::resp::error::{CommandError, CommandResult, NOT_AN_INTEGER, SYNTAX};
use crate::redis::resp::request::is_word;
use crate::time::{SystemClock, WallClock};

/// The time that a key has left to live. Values are ordered from the shortest to the longest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lifetime {
    Over,
    Millis(u64),
    Unlimited,
}

impl Lifetime {
    /// Returns the lifetime of an existing key.
    pub(crate) fn left(ttl_ms: Option<u64>) -> Self {
        ttl_ms.map_or(Self::Unlimited, |ms| Self::Millis(ms.max(1)))
    }

    pub(crate) fn ttl_ms(self) -> Option<u64> {
        match self {
            Self::Over => Some(0),
            Self::Millis(ms) => Some(ms),
            Self::Unlimited => None,
        }
    }

    /// Returns the write that gives `key` this lifetime.
    pub(crate) fn write_for(self, key: &Key) -> ClientWrite {
        match self {
            Self::Over => deletion(key),
            Self::Millis(ms) => ClientWrite::touch(key.clone(), Expire::After(ms)),
            Self::Unlimited => ClientWrite::touch(key.clone(), Expire::Never),
        }
    }
}

/// The unit of a time argument, and whether it is relative or a Unix time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeUnit {
    Seconds,
    Millis,
    UnixSeconds,
    UnixMillis,
}

impl TimeUnit {
    fn of_option(option: &[u8]) -> Option<Self> {
        let named = [
            ("EX", Self::Seconds),
            ("PX", Self::Millis),
            ("EXAT", Self::UnixSeconds),
            ("PXAT", Self::UnixMillis),
        ];
        named
            .into_iter()
            .find_map(|(name, unit)| is_word(option, name).then_some(unit))
    }

    /// Converts the time argument of a command such as EXPIRE into a lifetime, which is capped at
    /// the longest supported TTL.
    pub(crate) fn lifetime(self, number: i64, call: Call) -> CommandResult<Lifetime> {
        let now_ms = call
            .as_of
            .map_or_else(|| SystemClock.now_ms(), Timestamp::ms);
        let now = i64::try_from(now_ms).unwrap_or(i64::MAX);
        let deadline = match self {
            Self::Seconds => number.checked_mul(1_000).and_then(|ms| ms.checked_add(now)),
            Self::Millis => number.checked_add(now),
            Self::UnixSeconds => number.checked_mul(1_000),
            Self::UnixMillis => Some(number),
        };
        let left = deadline
            .ok_or_else(|| invalid_time(call))?
            .saturating_sub(now);
        Ok(match u64::try_from(left) {
            Ok(ms @ 1..) => Lifetime::Millis(ms.min(Expire::MAX_MS)),
            _ => Lifetime::Over,
        })
    }

    /// Parses the time argument of a string command. The time must be positive.
    pub(crate) fn parse(self, argument: &[u8], call: Call) -> CommandResult<Lifetime> {
        match integer(argument).ok_or(NOT_AN_INTEGER)? {
            ..=0 => Err(invalid_time(call)),
            number => self.lifetime(number, call),
        }
    }
}

fn invalid_time(call: Call) -> CommandError {
    let name = call.name.to_ascii_lowercase();
    CommandError::invalid(format!("invalid expire time in '{name}' command"))
}

/// The option EX, PX, EXAT or PXAT with its argument, if a command has one.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TimeOption<'a>(Option<(TimeUnit, &'a [u8])>);

impl<'a> TimeOption<'a> {
    /// Records an option and its argument. Fails unless the option is EX, PX, EXAT or PXAT, and
    /// agrees with any earlier time option.
    pub(crate) fn set(&mut self, option: &[u8], argument: Option<&'a [u8]>) -> CommandResult {
        let unit =
            TimeUnit::of_option(option).filter(|new| self.0.is_none_or(|(old, _)| old == *new));
        self.0 = Some(unit.zip(argument).ok_or(SYNTAX)?);
        Ok(())
    }

    pub(crate) fn is_given(self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn parse(self, call: Call) -> CommandResult<Option<Lifetime>> {
        self.0
            .map(|(unit, argument)| unit.parse(argument, call))
            .transpose()
    }
}
