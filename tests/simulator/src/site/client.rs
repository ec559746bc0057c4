//! Sends a site's requests to the nodes of one region, with `Prefer: available` and failover.

use std::collections::BTreeMap;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::{CACHE_PREFIX, Load, Region, Situation, Timer};
use crate::violation::Violation;

const RETRY_PAUSE_MS: u64 = 50;

/// A request for one key.
#[derive(Debug)]
pub struct Call<'a> {
    /// It needs no percent-encoding.
    pub key: &'a str,
    /// The read or write.
    pub action: Action,
    /// The JSON text of the causal metadata; empty for none.
    pub metadata: &'a str,
}

/// The operations of a site. Times to live are in milliseconds.
#[derive(Debug)]
pub enum Action {
    /// A GET.
    Get,
    /// A PUT of this JSON text, with this time to live.
    Put(String, Option<u64>),
    /// A touch with this time to live.
    Touch(u64),
    /// A touch that also sets a field, with `if-exists`.
    Save(u64),
    /// An increment by one, with this time to live.
    Increment(Option<u64>),
    /// A forced DELETE.
    Delete,
}

/// A response with the status 200, 201 or 404.
#[derive(Debug)]
pub struct Answer {
    /// False for a 404.
    pub exists: bool,
    /// The value, if it is a number, or the number in the string of a login.
    pub number: Option<u64>,
    /// The JSON text of the causal metadata.
    pub metadata: String,
    /// True if the response has `"missing"` or `"lost"`.
    pub is_flagged: bool,
}

/// The other results of a request, each with a description.
#[derive(Debug)]
pub enum Failure {
    /// Nothing was applied.
    Refused(String),
    /// The store is full, and nothing was applied.
    Full,
    /// The request may have been applied.
    Unknown(String),
}

/// The form in which a site keeps its logins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoginForm {
    /// Objects, which are touched and patched.
    Object,
    /// Strings, which survive a stray visit to the other region. Each [`Action::Put`] is a SET.
    String,
}

/// A site's access to the nodes.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Connections: Timer {
    /// Sends one request with `Prefer: available`.
    ///
    /// # Errors
    /// If the node gives no [`Answer`].
    async fn send(&mut self, node: usize, call: &Call<'_>) -> Result<Answer, Failure>;

    /// Returns the form of logins.
    fn login_form(&self) -> LoginForm {
        LoginForm::Object
    }
}

#[derive(Debug)]
pub(super) struct Client<'a, C> {
    connections: C,
    pub(super) situation: &'a Situation,
    pub(super) load: Load,
    pub(super) rng: ChaCha8Rng,
    pub(super) counts: BTreeMap<String, u64>,
    /// The number of attempts so far whose outcome is unknown.
    pub(super) unknown_outcomes: u64,
    seed: u64,
    last_number: u64,
}

impl<'a, C: Connections> Client<'a, C> {
    pub(super) fn new(connections: C, situation: &'a Situation, load: Load, seed: u64) -> Self {
        Self {
            connections,
            situation,
            load,
            rng: ChaCha8Rng::seed_from_u64(seed),
            counts: BTreeMap::new(),
            unknown_outcomes: 0,
            seed,
            last_number: 0,
        }
    }

    /// Repeats a request at the region's nodes in turn. Returns `None` if the region stops serving.
    pub(super) async fn call(
        &mut self,
        region: Region,
        key: &str,
        action: Action,
        metadata: &str,
    ) -> Result<Option<Answer>, Violation> {
        let call = Call {
            key,
            action,
            metadata,
        };
        let deadline_ms = self.now_ms() + self.load.patience_ms;
        let mut turn = self.rng.random_range(0..2);
        while self.situation.serves(region) {
            let failure = match self.connections.send(region.nodes()[turn], &call).await {
                Ok(answer) => {
                    self.count(if answer.is_flagged {
                        "flagged answers"
                    } else {
                        "plain answers"
                    });
                    return Ok(Some(answer));
                }
                Err(failure) => failure,
            };
            self.unknown_outcomes += u64::from(matches!(failure, Failure::Unknown(_)));
            let is_full = matches!(failure, Failure::Full);
            self.count(if is_full {
                "attempts without room"
            } else {
                "failed attempts"
            });
            // A heal unites two full caches, whose excess takes a moment to evict.
            if is_full && !key.starts_with(CACHE_PREFIX) || self.now_ms() > deadline_ms {
                let text = format!("{key} in {region:?} with {metadata:?}: {failure:?}");
                return Err(self.violation("request refused", &text));
            }
            self.connections.sleep_ms(RETRY_PAUSE_MS).await;
            turn = 1 - turn;
        }
        Ok(None)
    }

    /// Draws the region of a new visitor.
    pub(super) fn any_region(&mut self) -> Region {
        let is_east = self.rng.random_bool(self.load.east_share);
        self.situation
            .route(if is_east { Region::East } else { Region::West })
    }

    pub(super) fn key(&self, kind: &str, number: u64) -> String {
        format!("{kind}:{}:{number}", self.seed)
    }

    pub(super) fn new_key(&mut self, kind: &str) -> String {
        self.last_number += 1;
        self.key(kind, self.last_number)
    }

    pub(super) fn login_form(&self) -> LoginForm {
        self.connections.login_form()
    }

    pub(super) async fn sleep_ms(&self, ms: u64) {
        self.connections.sleep_ms(ms).await;
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.connections.now_ms()
    }

    pub(super) async fn pause(&self) {
        self.connections.sleep_ms(self.load.pause_ms).await;
    }

    pub(super) fn count(&mut self, event: &str) {
        *self.counts.entry(event.to_owned()).or_default() += 1;
    }

    pub(super) fn violation(&self, name: &str, text: &str) -> Violation {
        Violation::new(name, format!("at {} ms: {text}", self.now_ms()))
    }
}
