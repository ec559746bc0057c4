//! Reads a result that is too large for one answer from the key's owner, up to the size limit for
//! reading a whole key.
//!
//! That limit derives from `--bodies-max-bytes` at the node that runs the command. If this node
//! owns the key, a range comes from one snapshot, and is truncated only at that limit. Any other
//! owner truncates its answers at 32 MiB, whatever its release and its settings are. The rest is
//! then read by further queries. The offsets in those queries are valid only while the key is
//! unchanged, so the key's read token is compared to detect a change.

use std::sync::Arc;

use super::pieces;
use crate::core::id::Key;
use crate::core::request::{Answer, AnswerPart, AnswerWriter, ElementSearch, Extent, KeyQuery};
use crate::core::write::patch::WHOLE_BYTES_MAX;
use crate::redis::commands::context::Context;
use crate::redis::random;
use crate::redis::resp::error::{CommandError, CommandResult, DAMAGED};

/// A read whose result is too large for one answer from the key's owner, and so takes several
/// queries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WholeRead<'a> {
    pub(crate) key: &'a Key,
    /// The read token from the owner's first answer, by which later queries detect a change of the
    /// key. If this field is `None`, a change goes undetected.
    pub(crate) token: Option<u64>,
    pub(crate) bytes_max: usize,
}

impl WholeRead<'_> {
    /// Returns the complete answer to `query`. `piece` is the owner's first, partial answer.
    ///
    /// # Errors
    /// [`CommandError::Changed`] if the key has changed, or a refusal if the answer is too large.
    pub(crate) async fn finish(
        mut self,
        context: &mut Context<'_>,
        mut query: Arc<KeyQuery>,
        mut piece: Answer,
    ) -> CommandResult<Answer> {
        context.counts_lookups = false;
        let mut writer = AnswerWriter::new();
        writer.begin();
        let mut written = 0;
        loop {
            let count = self.admit(context, &piece).await?;
            written += piece.size();
            context.out.pin(written + piece.size())?;
            for part in piece.parts() {
                writer.push(part);
                context.pace.spend(part.map_or(0, bytes_of)).await;
            }
            if piece.head.extent != Extent::Cut {
                writer.end(piece.head);
                context.out.pin(written)?;
                return Answer::split(&writer.finish()).next().ok_or(DAMAGED);
            }
            query = rest_of(&query, &piece, count)?.into();
            let (next, token) = pieces::piece(context, self.key, &query).await?;
            let is_unchanged = self.token.is_none() || token == self.token;
            piece = next
                .filter(|it| is_unchanged && it.head.kind == piece.head.kind)
                .ok_or(CommandError::Changed)?;
        }
    }

    /// Subtracts the size of the members in `piece` from `bytes_max`, counting as the key's owner
    /// does. Returns the number of those members.
    async fn admit(&mut self, context: &mut Context<'_>, piece: &Answer) -> CommandResult<usize> {
        let mut count = 0;
        for part in piece.parts() {
            count += 1;
            if let Some(part) = part {
                let left = self.bytes_max.checked_sub(AnswerPart::FRAMING_BYTES);
                let left = left.ok_or_else(|| too_large(context))?;
                self.bytes_max = left.saturating_sub(bytes_of(part));
            }
            context.pace.spend(0).await;
        }
        // If the key's owner has cut its answer short before the first member, the read is too
        // large. The owner gives such an answer for a random sample whose count alone exceeds the
        // limit.
        let has_no_room = count == 0 || self.bytes_max < AnswerPart::FRAMING_BYTES;
        if piece.head.extent == Extent::Cut && has_no_room {
            return Err(too_large(context));
        }
        Ok(count)
    }
}

fn bytes_of(part: AnswerPart) -> usize {
    part.label.len() + part.content.len()
}

/// Returns the refusal of a read that exceeds the limit.
pub(super) fn too_large(context: &Context) -> CommandError {
    let limit = context.port.limits.whole_read_max_bytes();
    CommandError::unsupported(format!(
        "the read exceeds {limit} bytes; raise --bodies-max-bytes beyond that, or ask for less at \
         a time, as a scan does"
    ))
}

/// Returns the query that continues `query` after the partial answer `piece`, which has `count`
/// members.
fn rest_of(query: &KeyQuery, piece: &Answer, count: usize) -> CommandResult<KeyQuery> {
    let mut rest = query.clone();
    match &mut rest {
        KeyQuery::Range { offset, limit, .. }
        | KeyQuery::Find(ElementSearch { offset, limit, .. }) => {
            *offset = offset.saturating_add(count);
            *limit = limit.saturating_sub(count);
        }
        KeyQuery::Named { labels, .. } => drop(labels.drain(..count.min(labels.len()))),
        KeyQuery::Page { after, .. } => *after = pieces::next_page(piece),
        KeyQuery::Sample {
            seed,
            count: wanted,
            may_repeat: true,
        }
        | KeyQuery::PartSample {
            seed,
            count: wanted,
            may_repeat: true,
        } => {
            *seed = random::any();
            *wanted = wanted.saturating_sub(count);
        }
        KeyQuery::Sample { .. } | KeyQuery::PartSample { .. } => {
            return Err(CommandError::unsupported(format!(
                "distinct random members from another shard are limited to {WHOLE_BYTES_MAX} \
                 bytes, whatever --bodies-max-bytes is; ask for fewer at a time"
            )));
        }
        // The answers to these queries have at most one field or member, and are never cut short.
        KeyQuery::Outline
        | KeyQuery::Memory
        | KeyQuery::String
        | KeyQuery::Rank(_)
        | KeyQuery::Count(_)
        | KeyQuery::GreatestId => return Err(DAMAGED),
    }
    Ok(rest)
}
