//! Decides which of a session's next requests go to a home together, and accounts for their fate.

use super::Session;
use crate::redis::demand::Demand;
use crate::redis::error::CommandError;
use crate::redis::input::Input;
use crate::redis::pipeline::Pipeline;
use crate::redis::relay::{Admission, Placement, Shipment};
use crate::redis::request::Request;
use crate::redis::site::Site;
use crate::redis::transaction::Transaction;

impl<'a> Session<'a> {
    /// Returns `None` if the next request needs no home: it concerns the connection, or is queued
    /// or refused here.
    pub(super) fn next_demand(&self, site: &Site, input: &Input) -> Option<Demand> {
        let request = input.ready().next()?.as_ref().ok()?;
        let demand = match &self.transaction {
            None if self.context.only_listens() => return None,
            None => Demand::of(request, self.context.client.database, site)?,
            Some(transaction) if request.count() == 1 && request.starts_with("EXEC") => {
                return transaction.demand(site, &self.context.watches);
            }
            Some(_) => return None,
        };
        let is_refused =
            demand.writes && self.pipeline == Pipeline::Repeatable && self.in_doubt == 0;
        (!is_refused).then_some(demand)
    }

    /// Iterates over the next requests, as far as they have the same home as the `first`.
    fn alike<'r>(
        &self,
        site: &Site,
        input: &'r Input,
        first: Demand,
    ) -> impl Iterator<Item = (&'r Request, Demand)> {
        let database = self.context.client.database;
        input.ready().enumerate().map_while(move |(index, parsed)| {
            let request = parsed.as_ref().ok()?;
            let demand = if index == 0 {
                first
            } else {
                Demand::of(request, database, site)?
            };
            (demand.scope == first.scope).then_some((request, demand))
        })
    }

    /// Returns the permission to run the next request here. Without one, some requests are now
    /// answered or in doubt, or the session is closing.
    pub(super) async fn place(
        &mut self,
        site: &'a Site,
        input: &mut Input<'_>,
        demand: Demand,
    ) -> Option<Admission<'a>> {
        let is_in_doubt = self.in_doubt > 0;
        self.in_doubt = self.in_doubt.saturating_sub(1);
        if is_in_doubt && demand.writes {
            self.fail_next(input, CommandError::Unanswered);
            return None;
        }
        let port = self.context.port;
        if let Err(error) = self.context.client.check_token(port) {
            self.fail_next(input, error);
            return None;
        }
        // Under memory pressure, a connection must not get many replies at once.
        let goes_alone = is_in_doubt
            || self.transaction.is_some()
            || self.pipeline.has_failed()
            || input.ready().nth(1).is_none()
            || !port.responses.has_spare_room();
        if !goes_alone {
            input.look_further(port.request_limits());
        }
        let mut shipment = Shipment {
            requests: self
                .transaction
                .iter()
                .flat_map(Transaction::requests)
                .collect(),
            is_transaction: self.transaction.is_some(),
            first: demand,
            all: demand,
        };
        let mut count = 0;
        let limit = if goes_alone { 1 } else { usize::MAX };
        for (request, demand) in self.alike(site, input, demand).take(limit) {
            shipment.requests.push(request);
            shipment.all = shipment.all.join(demand);
            count += 1;
        }
        match shipment.place(site, &mut self.context).await {
            Placement::Here(admission) => return Some(admission),
            Placement::Answered(answered) => self.pass_over(input, answered.min(count)),
            Placement::InDoubt => self.in_doubt = count,
            Placement::Failed(error) => self.fail_next(input, error),
            Placement::Moved => self.is_closing = true,
        }
        None
    }

    fn pass_over(&mut self, input: &mut Input, count: usize) {
        for _ in 0..count {
            input.take();
        }
        if self.transaction.take().is_some() {
            self.context.watches.clear();
        }
        self.pipeline.advance();
    }

    pub(super) fn fail_next(&mut self, input: &mut Input, error: CommandError) {
        // The client relies on its connection's database, even after a failure.
        if let (Some(transaction), CommandError::Unanswered) = (&self.transaction, &error) {
            self.context.client.database = transaction.database;
        }
        if let Some(Ok(request)) = input.take() {
            self.fail(&request, error, false);
        }
        self.pipeline.advance();
    }
}
