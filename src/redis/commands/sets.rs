//! The commands that sample a set, or combine several.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::answers;
use super::questions::{Question, ReplyForm, Shown, check_whole};
use crate::core::request::{Answer, KeyQuery, RedisType};
use crate::redis::call::{Call, Context};
use crate::redis::error::{CommandError, CommandResult, SYNTAX};
use crate::redis::output::Aggregate;
use crate::redis::stored;

pub(in crate::redis) fn srandmember(call: Call) -> CommandResult<Question> {
    let (count, reply) = match call.request.count() {
        2 => (1, ReplyForm::Part(RedisType::Set, Shown::Name)),
        3 => (
            call.integer(2)?,
            ReplyForm::Parts(RedisType::Set, Shown::Name, Aggregate::Array),
        ),
        _ => return Err(SYNTAX),
    };
    let magnitude = count.checked_abs().ok_or_else(|| {
        CommandError::invalid(format!(
            "value is out of range, value must between -{0} and {0}",
            i64::MAX
        ))
    })?;
    let query = KeyQuery::Sample {
        seed: rand::random(),
        count: usize::try_from(magnitude).unwrap_or(usize::MAX),
        may_repeat: count < 0,
    };
    Ok(Question { query, reply })
}

#[derive(Debug, Clone, Copy)]
pub(in crate::redis) enum Combination {
    Union,
    Intersection,
    Difference,
}

/// SUNION, SINTER and SDIFF. They merge the sets, whose members come in order.
pub(in crate::redis) async fn combine(
    context: &mut Context<'_>,
    call: Call<'_>,
    combination: Combination,
) -> CommandResult {
    let query = Question::for_all(RedisType::Set, Shown::Name).query;
    let answers = answers::each(context, call.keys, &query).await?;
    let mut sets = Vec::with_capacity(answers.len());
    for answer in &answers {
        answers::check_type(answer.as_ref(), RedisType::Set)?;
        check_whole(answer.as_ref())?;
        sets.push(answer.iter().flat_map(Answer::parts).flatten());
    }
    let mut next_of = |index: usize| Some(Reverse((sets[index].next()?.label, index)));
    let mut heads: BinaryHeap<_> = (0..answers.len()).filter_map(&mut next_of).collect();
    let start = context.out.mark();
    let mut count = 0;
    while let Some(&Reverse((label, first_holder))) = heads.peek() {
        let mut holders = 0;
        while let Some(&Reverse((_, index))) = heads.peek().filter(|it| it.0.0 == label) {
            holders += 1;
            heads.pop();
            heads.extend(next_of(index));
            context.pace.spend(label.len()).await;
        }
        let is_included = match combination {
            Combination::Union => true,
            Combination::Intersection => holders == answers.len(),
            Combination::Difference => holders == 1 && first_holder == 0,
        };
        if is_included {
            count += 1;
            context.out.bulk(stored::name(RedisType::Set, label))?;
        }
    }
    context.out.enclose(start, Aggregate::Set, count);
    Ok(())
}
