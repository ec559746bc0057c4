//! Unions, intersections and differences of sorted sets. The members of a plain set count as having
//! the score 1.
//!
//! An intersection or a difference reads only the source that bounds its result, and looks that
//! source's members up in the other sources.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::budget::Reservation;
use crate::core::id::Key;
use crate::core::request::{Answer, AnswerPart, KeyQuery, PARTS_PER_STEP, RedisType};
use crate::core::write::score::Score;
use crate::redis::commands::call::Call;
use crate::redis::commands::context::Context;
use crate::redis::commands::ops::{answers, edits};
use crate::redis::commands::sets::{Combination, reserve_member};
use crate::redis::keyspace::stored;
use crate::redis::resp::doubles;
use crate::redis::resp::error::{CommandError, CommandResult, DAMAGED, SYNTAX};
use crate::redis::resp::output::Aggregate;
use crate::redis::resp::request::{ARGUMENT_WEIGHT, is_word};

/// The names of sorted-set members, each with its score.
type Members = Vec<(Vec<u8>, f64)>;

/// One input key of a combination, with its size and its weight.
#[derive(Debug, Clone, Copy)]
struct Source<'a> {
    key: &'a Key,
    kind: RedisType,
    len: usize,
    weight: f64,
}

impl<'a> Source<'a> {
    /// Reads the type and size of each key. Fails unless each is absent, a set or of the type
    /// `kind`.
    async fn all(
        context: &mut Context<'_>,
        keys: &'a [Key],
        kind: RedisType,
    ) -> CommandResult<Vec<Self>> {
        // The time is frozen, because a source that expired between two reads would contribute to
        // only a part of the result.
        context.pin_time().await?;
        let outlines = answers::each(context, keys, &KeyQuery::Outline).await?;
        context.counts_lookups = false;
        let source = |(key, outline): (&'a Key, Option<Answer>)| {
            let (own, len) = outline.map_or((kind, 0), |it| (it.head.kind, it.head.len));
            let source = Self {
                key,
                kind: own,
                len,
                weight: 1.0,
            };
            (own == kind || own == RedisType::Set)
                .then_some(source)
                .ok_or(CommandError::WrongType)
        };
        keys.iter().zip(outlines).map(source).collect()
    }

    fn score(self, part: AnswerPart) -> CommandResult<f64> {
        Ok(match self.kind {
            RedisType::Set => self.weight,
            _ => self.weight * stored::score(part)?.get(),
        })
    }

    async fn ask(
        self,
        context: &mut Context<'_>,
        query: KeyQuery,
    ) -> CommandResult<Option<Answer>> {
        let answer = answers::one(context, self.key, query).await?;
        answers::check_type(answer.as_ref(), self.kind).map_err(|_| CommandError::Changed)?;
        Ok(answer)
    }

    /// Returns the next page of members. `after` is the cursor: the stored name of the last member
    /// so far. It is `None` before the first page, and is set to `None` after the last.
    async fn page(
        self,
        context: &mut Context<'_>,
        after: &mut Option<Arc<str>>,
    ) -> CommandResult<Members> {
        let page = self
            .ask(
                context,
                KeyQuery::Page {
                    after: after.take(),
                    limit: PARTS_PER_STEP,
                    has_contents: true,
                },
            )
            .await?;
        *after = page.as_ref().and_then(answers::next_page);
        let parts = page.iter().flat_map(Answer::parts).flatten();
        parts
            .map(|it| {
                Ok((
                    stored::name(self.kind, it.label).into(),
                    zero_for_nan(self.score(it)?),
                ))
            })
            .collect()
    }

    /// Returns this source's score for each of `members` that the source contains.
    async fn scores_of(
        self,
        context: &mut Context<'_>,
        members: &Members,
    ) -> CommandResult<Vec<Option<f64>>> {
        let labels: Vec<_> = members
            .iter()
            .map(|it| stored::label(self.kind, &it.0))
            .collect();
        let mut scores = Vec::with_capacity(labels.len());
        for piece in edits::pieces(
            labels.len(),
            |it| labels[it].len(),
            context.port.limits.body_max_bytes / 4,
        ) {
            let answer = self
                .ask(
                    context,
                    KeyQuery::Named {
                        labels: labels[piece.clone()].to_vec(),
                        has_contents: true,
                    },
                )
                .await?;
            for part in answer.iter().flat_map(Answer::parts) {
                scores.push(part.map(|it| self.score(it)).transpose()?);
            }
            scores.resize(piece.end, None);
        }
        Ok(scores)
    }
}

fn zero_for_nan(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

#[derive(Debug, Clone, Copy)]
enum Aggregation {
    Sum,
    Least,
    Greatest,
}

impl Aggregation {
    fn of(self, own: f64, other: f64) -> f64 {
        match self {
            Self::Sum => zero_for_nan(own + other),
            Self::Least if other < own => other,
            Self::Greatest if other > own => other,
            Self::Least | Self::Greatest => own,
        }
    }
}

/// A command's use of the members of a union, an intersection or a difference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Reply,
    Store,
    Count,
}

/// A parsed union, intersection or difference, with its sources and options.
#[derive(Debug)]
struct Combiner<'a> {
    combination: Combination,
    sources: Vec<Source<'a>>,
    aggregation: Aggregation,
    shows_scores: bool,
    /// The LIMIT of ZINTERCARD or SINTERCARD; zero if there is none.
    limit: usize,
}

impl<'a> Combiner<'a> {
    fn new(combination: Combination, sources: Vec<Source<'a>>) -> Self {
        Self {
            combination,
            sources,
            aggregation: Aggregation::Sum,
            shows_scores: false,
            limit: 0,
        }
    }

    async fn parse(
        context: &mut Context<'_>,
        call: Call<'a>,
        combination: Combination,
        purpose: Purpose,
    ) -> CommandResult<Self> {
        let targets = usize::from(purpose == Purpose::Store);
        let keys = &call.keys[targets..];
        let count = call.integer(targets + 1)?;
        if count < 1 {
            let name = call.name.to_ascii_lowercase();
            return Err(CommandError::invalid(format!(
                "at least 1 input key is needed for '{name}' command"
            )));
        } else if usize::try_from(count) != Ok(keys.len()) {
            return Err(SYNTAX);
        }
        let mut combiner = Self::new(
            combination,
            Source::all(context, keys, RedisType::SortedSet).await?,
        );
        combiner.parse_options(call, purpose)?;
        Ok(combiner)
    }

    fn parse_options(&mut self, call: Call, purpose: Purpose) -> CommandResult {
        let has_weights = self.combination != Combination::Difference && purpose != Purpose::Count;
        let mut indexes = call.keys.len() + 2..call.request.count();
        while let Some(option) = indexes.next().map(|it| call.argument(it)) {
            if is_word(option, "WEIGHTS") && has_weights && indexes.len() >= self.sources.len() {
                for (source, index) in self.sources.iter_mut().zip(&mut indexes) {
                    source.weight = doubles::parse(call.argument(index))
                        .ok_or(CommandError::invalid("weight value is not a float"))?
                        .get();
                }
            } else if is_word(option, "AGGREGATE") && has_weights {
                let names = [
                    ("SUM", Aggregation::Sum),
                    ("MIN", Aggregation::Least),
                    ("MAX", Aggregation::Greatest),
                ];
                self.aggregation = indexes
                    .next()
                    .and_then(|it| call.choice(it, &names))
                    .ok_or(SYNTAX)?;
            } else if is_word(option, "WITHSCORES") && purpose == Purpose::Reply {
                self.shows_scores = true;
            } else if is_word(option, "LIMIT") && purpose == Purpose::Count {
                self.limit =
                    call.count(indexes.next().ok_or(SYNTAX)?, 0, "LIMIT can't be negative")?;
            } else {
                return Err(SYNTAX);
            }
        }
        Ok(())
    }

    /// Passes the members to `take` page by page, until `take` returns false. In a union, a member
    /// is passed once for each source that contains it.
    async fn visit(
        mut self,
        context: &mut Context<'_>,
        mut take: impl FnMut(Members) -> CommandResult<bool>,
    ) -> CommandResult {
        // The sources are sorted by size as in Redis, because the order of the additions affects
        // the rounding of the scores.
        if self.combination != Combination::Difference {
            self.sources.sort_by_key(|it| it.len);
        }
        let read = if self.combination == Combination::Union {
            self.sources.len()
        } else {
            1
        };
        let (listed, probed) = self.sources.split_at(read);
        for source in listed {
            let mut after = None;
            loop {
                let mut members = source.page(context, &mut after).await?;
                for other in probed {
                    let scores = other.scores_of(context, &members).await?;
                    self.narrow(&mut members, scores);
                }
                if !take(members)? || after.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }

    fn narrow(&self, members: &mut Members, scores: Vec<Option<f64>>) {
        let mut scores = scores.into_iter();
        members.retain_mut(|(_, own)| {
            let other = scores.next().flatten();
            *own = other.map_or(*own, |it| self.aggregation.of(*own, it));
            other.is_some() == (self.combination == Combination::Intersection)
        });
    }

    async fn collect(
        self,
        context: &mut Context<'_>,
        room: &Reservation<'_>,
    ) -> CommandResult<BTreeMap<Vec<u8>, f64>> {
        let aggregation = self.aggregation;
        let mut all = BTreeMap::new();
        let take = |members: Members| {
            for (name, score) in members {
                if let Some(own) = all.get_mut(&name) {
                    *own = aggregation.of(*own, score);
                } else {
                    reserve_member(room, ARGUMENT_WEIGHT + name.len())?;
                    all.insert(name, score);
                }
            }
            Ok(true)
        };
        self.visit(context, take).await?;
        Ok(all)
    }

    async fn reply_with_count(self, context: &mut Context<'_>) -> CommandResult {
        let limit = if self.limit == 0 {
            usize::MAX
        } else {
            self.limit
        };
        let mut count = 0;
        let take = |members: Members| {
            count += members.len();
            Ok(count < limit)
        };
        self.visit(context, take).await?;
        context.out.integer(count.min(limit));
        Ok(())
    }
}

/// ZUNION, ZINTER and ZDIFF.
pub(crate) async fn combine(
    context: &mut Context<'_>,
    call: Call<'_>,
    combination: Combination,
) -> CommandResult {
    let combiner = Combiner::parse(context, call, combination, Purpose::Reply).await?;
    let shows_scores = combiner.shows_scores;
    let room = context.working_memory();
    // The members are ordered by inserting them into a tree, because this loop can yield to other
    // connections, and one large sort could not.
    let mut ranked = BTreeSet::new();
    for (name, score) in combiner.collect(context, &room).await? {
        context.pace.spend(name.len()).await;
        ranked.insert((Score::try_from(score).map_err(|_| DAMAGED)?, name));
    }
    context.out.begin(
        if shows_scores {
            Aggregate::Pairs
        } else {
            Aggregate::Array
        },
        ranked.len(),
    );
    for (score, name) in ranked {
        context.pace.spend(name.len()).await;
        if shows_scores && context.out.is_resp3 {
            context.out.begin(Aggregate::Array, 2);
        }
        context.out.bulk(name)?;
        if shows_scores {
            context.out.score(score)?;
        }
    }
    Ok(())
}

/// ZUNIONSTORE, ZINTERSTORE and ZDIFFSTORE.
pub(crate) async fn store(
    context: &mut Context<'_>,
    call: Call<'_>,
    combination: Combination,
) -> CommandResult {
    let combiner = Combiner::parse(context, call, combination, Purpose::Store).await?;
    let room = context.working_memory();
    let mut members = Vec::new();
    for (name, score) in combiner.collect(context, &room).await? {
        context.pace.spend(name.len()).await;
        // Adding 0.0 turns a negative zero into a positive zero.
        let score = Score::try_from(score + 0.0).map_err(|_| DAMAGED)?;
        members.push((stored::label(RedisType::SortedSet, &name), score));
    }
    super::store(context, call, &members).await
}

pub(crate) async fn zintercard(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let combiner =
        Combiner::parse(context, call, Combination::Intersection, Purpose::Count).await?;
    combiner.reply_with_count(context).await
}

pub(crate) async fn sintercard(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    if call.count(1, 1, "numkeys should be greater than 0")? > call.keys.len() {
        return Err(CommandError::invalid(
            "Number of keys can't be greater than number of args",
        ));
    }
    let mut combiner = Combiner::new(Combination::Intersection, Vec::new());
    combiner.parse_options(call, Purpose::Count)?;
    combiner.sources = Source::all(context, call.keys, RedisType::Set).await?;
    combiner.reply_with_count(context).await
}
