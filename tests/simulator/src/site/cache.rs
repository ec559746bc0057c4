//! A cache whose pages force evictions, and whose prices are replaced and invalidated.
//!
//! A price is the time at which it was written, so a reader can tell an outdated one.

use std::collections::BTreeMap;

use rand::RngExt;

use super::Region;
use super::client::{Action, Client, Connections};
use crate::violation::Violation;

const PRICES: u64 = 12;
/// Changes of one price are this far apart, so that the nodes' clocks agree on their order.
const CHANGE_GAP_MS: u64 = 1_000;

/// A PUT or DELETE of a price, which outdates all earlier values.
#[derive(Debug)]
struct Change {
    sent_ms: u64,
    acknowledged_ms: u64,
    metadata: String,
}

#[derive(Debug, Default)]
struct Price {
    /// The latest change in each region.
    changes: BTreeMap<Region, Change>,
    next_change_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct Cache {
    prices: BTreeMap<u64, Price>,
}

pub(super) async fn store_page(client: &mut Client<'_, impl Connections>) -> Result<(), Violation> {
    let key = client.new_key("cache:page");
    let region = client.any_region();
    let text = "x".repeat(client.rng.random_range(0..client.load.page_bytes_max));
    let put = Action::Put(format!(r#""{text}""#), None);
    client.call(region, &key, put, "").await.map(drop)
}

impl Cache {
    pub(super) async fn change_price(
        &mut self,
        client: &mut Client<'_, impl Connections>,
    ) -> Result<(), Violation> {
        let number = client.rng.random_range(0..PRICES);
        let price = self.prices.entry(number).or_default();
        let sent_ms = client.now_ms();
        if sent_ms < price.next_change_ms {
            return Ok(());
        }
        let region = client.any_region();
        let action = if client.rng.random() {
            Action::Put(sent_ms.to_string(), None)
        } else {
            Action::Delete
        };
        let key = client.key("cache:price", number);
        if let Some(answer) = client.call(region, &key, action, "").await? {
            let change = Change {
                sent_ms,
                acknowledged_ms: client.now_ms(),
                metadata: answer.metadata,
            };
            price.changes.insert(region, change);
        }
        price.next_change_ms = client.now_ms() + CHANGE_GAP_MS;
        Ok(())
    }

    pub(super) async fn read_price(
        &self,
        client: &mut Client<'_, impl Connections>,
    ) -> Result<(), Violation> {
        let number = client.rng.random_range(0..PRICES);
        let region = client.any_region();
        self.check(client, region, number).await
    }

    pub(super) async fn audit(
        &self,
        client: &mut Client<'_, impl Connections>,
        region: Region,
    ) -> Result<(), Violation> {
        for number in 0..PRICES {
            self.check(client, region, number).await?;
        }
        Ok(())
    }

    /// Checks a price against the latest change that the region has made or must have received.
    async fn check(
        &self,
        client: &mut Client<'_, impl Connections>,
        region: Region,
        number: u64,
    ) -> Result<(), Violation> {
        let changes = self
            .prices
            .get(&number)
            .into_iter()
            .flat_map(|it| &it.changes);
        let known = changes.filter(|(origin, change)| {
            **origin == region || client.situation.has_settled_after(change.acknowledged_ms)
        });
        let Some((_, change)) = known.max_by_key(|(_, it)| it.sent_ms) else {
            return Ok(());
        };
        let key = client.key("cache:price", number);
        let answer = client
            .call(region, &key, Action::Get, &change.metadata)
            .await?;
        match answer.filter(|it| !it.is_flagged).and_then(|it| it.number) {
            Some(value) if value < change.sent_ms => {
                let text = format!("{key} in {region:?} is from {value} ms, despite {change:?}");
                return Err(client.violation("invalidated value returned", &text));
            }
            Some(_) => client.count("cache hits"),
            None => client.count("cache misses"),
        }
        Ok(())
    }
}
