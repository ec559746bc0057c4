//! Keeps the state that commands share in step with the election: this node's term as the home, its
//! lease, and the permit to run commands.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::oneshot;

use super::SiteParts;
use crate::core::Millis;
use crate::core::id::{Address, Zone};
use crate::core::redis::confirmations::Confirmations;
use crate::core::redis::home::Homes;
use crate::messages::relay_channel::RelayChannel;
use crate::messages::site::SiteEvent;
use crate::messages::term::{HomePermit, HomeTerm};

/// This node's present term, and the permits that it has issued.
#[derive(Debug, Default)]
pub(super) struct Terms {
    pub(super) current: Option<Arc<HomeTerm>>,
    /// `None` while the node takes no new commands.
    pub(super) permit: Option<HomePermit>,
    /// The permits that have not been dropped yet, by their numbers. Each has the sites that were
    /// taken over when it was issued. `permit` is the last one.
    pub(super) issued: BTreeMap<u64, BTreeSet<Zone>>,
}

impl Terms {
    /// Ends, begins or updates the term as `homes` says.
    pub(super) fn follow(
        &mut self,
        homes: &mut Homes,
        channels: &BTreeMap<Address, Arc<RelayChannel>>,
        parts: &SiteParts,
        now: Millis,
    ) {
        if self.current.as_ref().map(|it| it.number) != homes.own_term() {
            self.end();
        }
        let port = &parts.port;
        if port.serving.get().as_ref().as_ref() != homes.serving_owners() {
            port.serving.set(homes.serving_owners().cloned());
        }
        let Some((number, facts)) = homes.own_term().zip(homes.roster_facts(now)) else {
            return;
        };
        let term = self.current.get_or_insert_with(|| {
            log::info!("elected as the home of the Redis port, in term {number}");
            let lag_ms = homes.timing.lag_ms;
            let confirmations = Confirmations::new(homes.own(), number, lag_ms, facts.clone());
            let term = Arc::new(HomeTerm::new(number, confirmations, parts.clock));
            actix_rt::spawn(term.clone().ask_peers());
            port.tell(SiteEvent::TermBegan(term.clone()));
            term
        });
        let advice = term.review(facts, homes.lease_until(), channels, now);
        if !advice.dropped.is_empty() {
            port.tell(SiteEvent::WritesDropped(advice.dropped.clone()));
        }
        homes.advise(advice);
    }

    /// Issues or withdraws the permit. For a new permit, returns its number, and a channel that
    /// closes once all its clones are dropped. The caller must then remove it from `issued`.
    ///
    /// A permit is replaced when a take-over begins or ends. Its return thus shows that no command
    /// stands in for a site any more.
    pub(super) fn issue_permit(&mut self, homes: &Homes) -> Option<(u64, oneshot::Receiver<!>)> {
        let is_serving = homes.report.home_term.is_some();
        let latest = self.issued.last_key_value();
        let is_current = latest.is_some_and(|it| it.1.iter().eq(homes.taken_over()));
        self.permit.take_if(|_| !is_serving || !is_current);
        let term = (self.current.as_ref()).filter(|_| is_serving && self.permit.is_none())?;
        let (permit, returned) = HomePermit::new(term.clone());
        self.permit = Some(permit);
        let number = latest.map_or(0, |it| it.0 + 1);
        self.issued
            .insert(number, homes.taken_over().cloned().collect());
        Some((number, returned))
    }

    pub(super) fn end(&mut self) {
        self.permit = None;
        self.current.take().inspect(|it| it.end());
    }
}
