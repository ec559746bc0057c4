//! The shape of a command's arguments, which COMMAND reports.

use crate::core::write::boxes::integer;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::request::{Request, is_word};
use crate::redis::state::usage::Usage;

/// The places of a command's keys among its arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyPlaces {
    Keyless,
    First,
    Each,
    /// Each key is followed by its value.
    Pairs,
    /// The key follows the subcommand USAGE. Any other has none.
    AfterUsage,
    /// The keys follow a script and their number.
    Counted,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Signature {
    /// In capitals.
    pub(crate) name: &'static str,
    /// The number of arguments with the name. A negative number -N means at least N.
    pub(crate) arity: i8,
    pub(crate) keys: KeyPlaces,
    /// The usage without options.
    pub(crate) usage: Usage,
}

impl Signature {
    pub(crate) fn takes(&self, count: usize) -> bool {
        let least = usize::from(self.arity.unsigned_abs());
        count == least || self.arity < 0 && count > least
    }

    pub(crate) fn check_arity(&self, request: &Request) -> CommandResult {
        if !self.takes(request.count()) {
            return Err(CommandError::arity(self.name));
        }
        if self.keys == KeyPlaces::AfterUsage
            && request.count() == 2
            && request.continues_with("USAGE")
        {
            return Err(CommandError::arity(&format!("{}|usage", self.name)));
        }
        Ok(())
    }

    pub(crate) fn key_names<'a>(
        &self,
        request: &'a Request,
    ) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
        let (first, step, count) = match self.keys {
            KeyPlaces::Keyless => (1, 1, 0),
            KeyPlaces::First => (1, 1, 1),
            KeyPlaces::Each => (1, 1, usize::MAX),
            KeyPlaces::Pairs => (1, 2, usize::MAX),
            KeyPlaces::Counted => {
                let count = integer(request.argument(2)).and_then(|it| it.try_into().ok());
                (3, 1, count.unwrap_or(0))
            }
            KeyPlaces::AfterUsage => (2, 1, is_word(request.argument(1), "USAGE").into()),
        };
        request.arguments(first).step_by(step).take(count)
    }
}
