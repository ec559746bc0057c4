//! Exports the homes, the roster, the detours and the lost queues as metrics, and logs their
//! changes.

use std::collections::BTreeSet;

use prometheus::IntGaugeVec;

use crate::core::Millis;
use crate::core::id::{Address, Scope};
use crate::core::redis::home::Homes;
use crate::metrics::{Metrics, Unlabelled};

/// A node warns once it has had no home for this long, so that even the last resort has failed.
const HOMELESS_WARNING_MS: Millis = 15_000;

/// The series of a gauge that lists facts by its `N` labels. Each series has the value 1.
#[derive(Debug, Default)]
struct Listed<const N: usize>(BTreeSet<[String; N]>);

impl<const N: usize> Listed<N> {
    /// Makes `rows` the only series of `gauge`, and returns the new ones.
    fn set(&mut self, gauge: &IntGaugeVec, rows: impl IntoIterator<Item = [String; N]>) -> Self {
        let former = std::mem::replace(&mut self.0, rows.into_iter().collect());
        for row in former.difference(&self.0) {
            let _ = gauge.remove_label_values(row);
        }
        for row in self.0.difference(&former) {
            gauge.with_label_values(row).set(1);
        }
        Self(&self.0 - &former)
    }
}

/// The state that was last exported.
#[derive(Debug, Default)]
pub(super) struct HomeGauges {
    homes: Listed<2>,
    /// The last known home of each scope, which stays while the scope has none.
    latest: [Option<Address>; 2],
    roster: Listed<2>,
    absent: Listed<1>,
    detours: Listed<1>,
    old_peer: Listed<1>,
    lost_queues: Listed<2>,
    is_homeless: bool,
}

impl HomeGauges {
    /// Exports the state of `homes`. Only the homes of `scopes` are shown.
    pub(super) fn update(&mut self, to: &Metrics, homes: &Homes, scopes: &[Scope], now: Millis) {
        self.show_homes(to, homes, scopes);
        self.show_roster(to, homes);
        self.show_lost_queues(to, homes, now);
        let detours = homes.peers.detours().map(|it| [it.to_string()]);
        self.detours.set(&to.redis_detour, detours);
        to.redis_healthy.series().set(homes.is_fit().into());
        to.redis_has_home.series().set(homes.has_home(now).into());
        let is_homeless = homes.homeless_ms(now) >= HOMELESS_WARNING_MS;
        if !std::mem::replace(&mut self.is_homeless, is_homeless) && is_homeless {
            log::warn!(
                "the Redis port has no home, and refuses data commands; see `causet status`"
            );
        }
        let old_peer = homes.old_peer().map(|it| [it.to_string()]);
        for [peer] in self.old_peer.set(&to.redis_old_peer, old_peer).0 {
            log::warn!("the Redis port refuses data commands until {peer} is upgraded from 0.7.0");
        }
    }

    fn show_homes(&mut self, metrics: &Metrics, homes: &Homes, scopes: &[Scope]) {
        let row = |scope: &Scope| Some([scope.name().into(), homes.home(*scope)?.to_string()]);
        let rows = scopes.iter().filter_map(row);
        for [scope, home] in self.homes.set(&metrics.redis_home, rows).0 {
            log::info!("the {scope} home of the Redis port is {home}");
        }
        for (scope, latest) in Scope::ALL.into_iter().zip(&mut self.latest) {
            let home = homes.home(scope).filter(|_| scopes.contains(&scope));
            let has_changed = home.is_some_and(|it| latest.replace(it).is_some_and(|to| to != it));
            let changes = &metrics.redis_home_changes;
            (changes.with_label_values(&[scope.name()])).inc_by(has_changed.into());
        }
    }

    /// Only the home shows the roster, and a change only once it is complete.
    fn show_roster(&mut self, metrics: &Metrics, homes: &Homes) {
        let record = homes.record().filter(|_| homes.own_term().is_some());
        let record = record.filter(|it| it.number > 0 || it.former == it.roster);
        let roster = record.map_or_default(|it| it.former.clone());
        let members = roster.members.iter().map(|it| (it, "member"));
        let voters = members.chain(roster.witness.iter().map(|it| (it, "witness")));
        let rows = voters.map(|(it, role)| [it.address.to_string(), role.to_owned()]);
        let count = self.roster.0.len();
        let added = self.roster.set(&metrics.redis_roster, rows).0.len();
        if record.is_some() && (added > 0 || self.roster.0.len() < count) {
            let voters = self.roster.0.iter();
            let names: Vec<_> = voters.map(|[it, role]| format!("{it} ({role})")).collect();
            log::info!("the roster of the Redis port is {}", names.join(", "));
        }
        let absent = record.iter().flat_map(|it| &it.absent);
        (self.absent).set(
            &metrics.redis_absent_node,
            absent.map(|it| [it.to_string()]),
        );
        let protected = &metrics.redis_protected;
        match record {
            Some(_) => protected.series().set(homes.is_protected().into()),
            None => protected.reset(),
        }
    }

    fn show_lost_queues(&mut self, metrics: &Metrics, homes: &Homes, now: Millis) {
        let unreachable = homes.sites_out_of_reach(now).map(|it| (it, "out of reach"));
        let taken = homes.taken_over().map(|it| (it, "taken over"));
        let waiting = homes.is_waiting().then(|| (homes.site(), "waiting"));
        let moving = homes.unreleasing_sites(now).map(|it| (it, "moving"));
        let lost = unreachable.chain(taken).chain(waiting).chain(moving);
        let rows = lost.map(|(site, state)| [site.to_string(), state.to_owned()]);
        let former = self.lost_queues.0.clone();
        for [site, state] in self.lost_queues.set(&metrics.redis_lost_queues, rows).0 {
            log::warn!("the jobs and locks of {site} are {state}; see `causet status`");
        }
        for [site, _] in former {
            if self.lost_queues.0.iter().all(|it| it[0] != site) {
                log::info!("the jobs and locks of {site} are served as usual again");
            }
        }
    }
}
