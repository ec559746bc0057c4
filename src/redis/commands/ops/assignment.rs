//! The arguments of SET and its variants.

use super::lifetime::{Lifetime, TimeOption, TimeUnit};
use crate::core::id::Key;
use crate::core::request::ClientWrite;
use crate::core::write::boxes::integer;
use crate::core::write::patch::Patch;
use crate::redis::commands::call::Call;
use crate::redis::commands::context::KeyState;
use crate::redis::resp::error::{CommandResult, SYNTAX};
use crate::redis::resp::request::is_word;

/// The request to store a string.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Assignment<'a> {
    pub(crate) key: &'a Key,
    pub(crate) bytes: &'a [u8],
    /// The key's new time to live; `None` keeps the key's current deadline.
    pub(crate) lifetime: Option<Lifetime>,
    /// The condition of the write: `Some(true)` for XX, `Some(false)` for NX, and `None` if the
    /// write is unconditional.
    pub(crate) must_exist: Option<bool>,
    pub(crate) replies_with_old: bool,
}

impl<'a> Assignment<'a> {
    pub(crate) fn plain(key: &'a Key, bytes: &'a [u8]) -> Self {
        Self {
            key,
            bytes,
            lifetime: Some(Lifetime::Unlimited),
            must_exist: None,
            replies_with_old: false,
        }
    }

    pub(crate) fn of_set(call: Call<'a>) -> CommandResult<Self> {
        let mut assignment = Self::plain(call.key(), call.argument(2));
        let mut time = TimeOption::default();
        let mut options = call.request.arguments(3);
        while let Some(option) = options.next() {
            if is_word(option, "NX") && assignment.must_exist != Some(true) {
                assignment.must_exist = Some(false);
            } else if is_word(option, "XX") && assignment.must_exist != Some(false) {
                assignment.must_exist = Some(true);
            } else if is_word(option, "GET") {
                assignment.replies_with_old = true;
            } else if is_word(option, "KEEPTTL") {
                assignment.lifetime = None;
            } else {
                time.set(option, options.next())?;
            }
        }
        if time.is_given() && assignment.lifetime.is_none() {
            return Err(SYNTAX);
        }
        assignment.lifetime = time.parse(call)?.or(assignment.lifetime);
        Ok(assignment)
    }

    pub(crate) fn of_setex(call: Call<'a>, unit: TimeUnit) -> CommandResult<Self> {
        Ok(Self {
            lifetime: Some(unit.parse(call.argument(2), call)?),
            ..Self::plain(call.key(), call.argument(3))
        })
    }

    /// False if NX or XX prevents the write to a key in this state.
    pub(crate) fn is_allowed(self, state: &KeyState) -> bool {
        self.must_exist.is_none_or(|it| it == state.value.is_some())
    }

    /// If the command is a SET NX of an integer, returns a write that sets the initial value of a
    /// counter. Unlike a PUT, that write does not erase another site's increments.
    pub(crate) fn initial_value(self) -> Option<ClientWrite> {
        let amount = integer(self.bytes).filter(|_| self.must_exist == Some(false))?;
        Some(ClientWrite {
            ttl_ms: self.lifetime.and_then(Lifetime::ttl_ms),
            ..ClientWrite::patch(self.key.clone(), Patch::initial(amount))
        })
    }
}
