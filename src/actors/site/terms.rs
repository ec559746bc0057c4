//! Keeps the state that commands share in step with the election: this node's term as the home, its
//! lease, and the permit to run commands.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::SiteParts;
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::redis::confirmations::Confirmations;
use crate::core::redis::home::Homes;
use crate::messages::relay_channel::RelayChannel;
use crate::messages::site::SiteEvent;
use crate::messages::term::{HomePermit, HomeTerm};

/// This node's present term, and the permits that it has issued.
#[derive(Debug, Default)]
pub(super) struct Terms {
    current: Option<Arc<HomeTerm>>,
    permit: Option<HomePermit>,
    /// The number of permits that have not been dropped yet, including `permit`.
    issued: usize,
}

impl Terms {
    pub(super) fn current(&self) -> Option<&Arc<HomeTerm>> {
        self.current.as_ref()
    }

    pub(super) fn permit(&self) -> Option<HomePermit> {
        self.permit.clone()
    }

    /// True if no command holds a permit, and none can get one.
    pub(super) fn is_idle(&self) -> bool {
        self.issued == 0
    }

    pub(super) fn permit_returned(&mut self) {
        self.issued -= 1;
    }

    /// Ends, begins or updates the term as `homes` says. For a new permit, returns a channel that
    /// closes once all its clones are dropped. The caller must then call `permit_returned`.
    pub(super) fn follow(
        &mut self,
        homes: &mut Homes,
        channels: &BTreeMap<Address, Arc<RelayChannel>>,
        parts: &SiteParts,
        now: Millis,
    ) -> Option<oneshot::Receiver<!>> {
        let number = homes.accession().map(|it| it.0);
        if let Some(ended) = self.current.take_if(|it| Some(it.number) != number) {
            ended.end();
            self.permit = None;
        }
        if parts.port.serving.get().as_ref().as_ref() != homes.serving_owners() {
            parts.port.serving.set(homes.serving_owners().cloned());
        }
        let (number, facts) = number.zip(homes.roster_facts(now))?;
        let term = self.current.get_or_insert_with(|| {
            let lag_ms = homes.timing().lag_ms;
            let confirmations = Confirmations::new(homes.own(), number, lag_ms, facts.clone(), now);
            let term = Arc::new(HomeTerm::new(number, confirmations, parts.clock));
            parts.port.tell(SiteEvent::TermBegan(term.clone()));
            term
        });
        let advice = term.review(facts, channels, now);
        if !advice.dropped.is_empty() {
            parts
                .port
                .tell(SiteEvent::WritesDropped(advice.dropped.clone()));
        }
        homes.advise(advice);
        term.set_lease(homes.lease_until(), now);
        if homes.report().home_term.is_none() {
            self.permit = None;
        } else if self.permit.is_none() {
            let (permit, returned) = HomePermit::new(term.clone());
            self.permit = Some(permit);
            self.issued += 1;
            return Some(returned);
        }
        None
    }
}
