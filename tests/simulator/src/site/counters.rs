//! Rate limits, whose tombstones use up the budget, and one counter that must lose nothing.

use super::Region;
use super::client::{Action, Client, Connections};
use crate::violation::Violation;

const RATE_WINDOW_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Counters {
    acknowledged: u64,
    /// The increments that may have been applied without a response.
    unknown: u64,
}

pub(super) async fn limit_rate(client: &mut Client<'_, impl Connections>) -> Result<(), Violation> {
    let key = client.new_key("rate");
    let region = client.any_region();
    let increment = Action::Increment(Some(RATE_WINDOW_MS));
    client.call(region, &key, increment, "").await.map(drop)
}

impl Counters {
    pub(super) async fn count_visit(
        &mut self,
        client: &mut Client<'_, impl Connections>,
    ) -> Result<(), Violation> {
        let key = client.key("visits", 0);
        let region = client.any_region();
        let unknown_before = client.unknown_outcomes;
        let answer = client
            .call(region, &key, Action::Increment(None), "")
            .await?;
        self.acknowledged += u64::from(answer.is_some());
        self.unknown += client.unknown_outcomes - unknown_before;
        Ok(())
    }

    pub(super) async fn audit(
        &self,
        client: &mut Client<'_, impl Connections>,
        region: Region,
    ) -> Result<(), Violation> {
        let key = client.key("visits", 0);
        let answer = client.call(region, &key, Action::Get, "").await?;
        let sum = answer.and_then(|it| it.number).unwrap_or(0);
        if (self.acknowledged..=self.acknowledged + self.unknown).contains(&sum) {
            return Ok(());
        }
        Err(client.violation("wrong sum", &format!("{sum} in {region:?} after {self:?}")))
    }
}
