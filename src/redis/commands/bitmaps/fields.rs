//! BITFIELD, which treats a string as integers of any width.

use super::{bit_at, parse_offset, set_bit};
use crate::core::write::boxes::integer;
use crate::redis::commands::call::Call;
use crate::redis::commands::context::Context;
use crate::redis::commands::ops::string_edit::StringEdit;
use crate::redis::resp::error::{CommandError, CommandResult, SYNTAX};
use crate::redis::resp::output::Aggregate;
use crate::redis::resp::request::is_word;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Get,
    Set,
    Increment,
}

#[derive(Debug, Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Debug, Clone, Copy)]
struct BitField {
    offset: usize,
    width: usize,
    is_signed: bool,
}

impl BitField {
    fn parse(kind: &[u8], offset: &[u8]) -> CommandResult<Self> {
        let width = kind
            .get(1..)
            .and_then(integer)
            .and_then(|it| usize::try_from(it).ok());
        let (is_signed, width) = match (kind.first(), width) {
            (Some(b'i'), Some(width @ 1..=64)) => (true, width),
            (Some(b'u'), Some(width @ 1..=63)) => (false, width),
            _ => {
                return Err(CommandError::invalid(
                    "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
                ));
            }
        };
        let offset = match offset {
            [b'#', index @ ..] => parse_offset(index, width)?,
            _ => parse_offset(offset, 1)?,
        };
        Ok(Self {
            offset,
            width,
            is_signed,
        })
    }

    fn end(self) -> usize {
        self.offset + self.width
    }

    fn least(self) -> i128 {
        if self.is_signed {
            -1 << (self.width - 1)
        } else {
            0
        }
    }

    fn wrap(self, number: i128) -> i128 {
        (number - self.least()).rem_euclid(1 << self.width) + self.least()
    }

    /// Returns the value to store for `number` under the `overflow` policy, or `None` if `number`
    /// overflows and the policy is FAIL.
    fn fit(self, number: i128, overflow: Overflow) -> Option<i128> {
        match overflow {
            Overflow::Wrap => Some(self.wrap(number)),
            Overflow::Saturate => Some(number.clamp(self.least(), self.wrap(self.least() - 1))),
            Overflow::Fail => (self.wrap(number) == number).then_some(number),
        }
    }

    fn read(self, bytes: &[u8]) -> i128 {
        self.wrap(
            (self.offset..self.end())
                .fold(0, |number, it| 2 * number + i128::from(bit_at(bytes, it))),
        )
    }

    fn write(self, bytes: &mut [u8], number: i128) {
        for (shift, offset) in (self.offset..self.end()).rev().enumerate() {
            set_bit(bytes, offset, (number >> shift) & 1 == 1);
        }
    }
}

#[derive(Debug, Clone, Copy)]
struct FieldOperation {
    action: Action,
    field: BitField,
    operand: i64,
    overflow: Overflow,
}

impl FieldOperation {
    fn parse_all(call: Call) -> CommandResult<Vec<Self>> {
        let mut all = Vec::new();
        let mut overflow = Overflow::Wrap;
        let mut index = 2;
        while let left @ 1.. = call.request.count() - index {
            if is_word(call.argument(index), "OVERFLOW") && left > 1 {
                let names = [
                    ("WRAP", Overflow::Wrap),
                    ("SAT", Overflow::Saturate),
                    ("FAIL", Overflow::Fail),
                ];
                overflow = call
                    .choice(index + 1, &names)
                    .ok_or(CommandError::invalid("Invalid OVERFLOW type specified"))?;
                index += 2;
                continue;
            }
            let names = [
                ("GET", (Action::Get, 3)),
                ("SET", (Action::Set, 4)),
                ("INCRBY", (Action::Increment, 4)),
            ];
            let (action, length) = call
                .choice(index, &names)
                .filter(|it| it.1 <= left)
                .ok_or(SYNTAX)?;
            let field = BitField::parse(call.argument(index + 1), call.argument(index + 2))?;
            let operand = if action == Action::Get {
                0
            } else {
                call.integer(index + 3)?
            };
            all.push(Self {
                action,
                field,
                operand,
                overflow,
            });
            index += length;
        }
        Ok(all)
    }

    /// Returns the field's next number, or `None` if that number overflows and the policy is FAIL.
    fn applied_to(self, old: i128) -> Option<i128> {
        let wanted = match self.action {
            Action::Get | Action::Increment => old + i128::from(self.operand),
            Action::Set if self.field.is_signed => self.operand.into(),
            // As in Redis, a negative value for an unsigned field counts as a very large number,
            // and so overflows.
            Action::Set => self.operand.cast_unsigned().into(),
        };
        self.field.fit(wanted, self.overflow)
    }
}

pub(crate) async fn bitfield(
    context: &mut Context<'_>,
    call: Call<'_>,
    may_write: bool,
) -> CommandResult {
    let operations = FieldOperation::parse_all(call)?;
    let writes = operations.iter().filter(|it| it.action != Action::Get);
    let length = writes.map(|it| it.field.end().div_ceil(8)).max();
    if length.is_some() && !may_write {
        return Err(CommandError::invalid(
            "BITFIELD_RO only supports the GET subcommand",
        ));
    }
    let mut string = StringEdit::read(context, call.key()).await?;
    if let Some(length) = length.filter(|it| *it > string.bytes().len()) {
        string.change(length, &mut context.out)?;
    }
    context.out.begin(Aggregate::Array, operations.len());
    for operation in operations {
        context.pace.spend(operation.field.width).await;
        let old = operation.field.read(string.bytes());
        let Some(new) = operation.applied_to(old) else {
            context.out.null();
            continue;
        };
        context.out.integer(if operation.action == Action::Set {
            old
        } else {
            new
        });
        if new != old {
            let bytes = string.change(0, &mut context.out)?;
            operation.field.write(bytes, new);
        }
    }
    string.save(context).await
}
