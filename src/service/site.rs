//! Lets any thread read the state that the `Site` actor publishes, and send messages to that actor.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;

use super::error::ServiceError;
use super::handle::NodeHandle;
use crate::core::Millis;
use crate::core::id::{Address, Zone};
use crate::core::redis::home::{PromotionRefusal, ResumptionRefusal, TakeoverRefusal};
use crate::core::wire::election::Term;
use crate::core::wire::relay::Condition;
use crate::messages::mailbox::Edge;
pub(crate) use crate::messages::relay_channel::{CallbackRequest, RelayChannel, RelayFailure};
use crate::messages::shared_value::SharedValue;
use crate::messages::site::{BeginServing, LeaveSite, Promote, Resume, TakeOver};
pub(crate) use crate::messages::site::{
    MessageLimits, RelayedCommands, SiteEvent, SitePort, SiteView,
};
pub(crate) use crate::messages::term::{HomePermit, HomeTerm, KeyMarks};
use crate::time::LeaseClock;

/// The longest wait for a promoted node to take commands. It may first catch up with other sites.
const PROMOTION_TIME: Duration = Duration::from_secs(15);

/// A node waits this long for the other nodes of its site to confirm an operator's order.
const SHARING_TIME: Duration = Duration::from_secs(3);

/// A handle that reads the `Site` actor's published state and sends messages to the actor. Each
/// client connection has at most one message in flight, which bounds the actor's mailbox.
#[derive(Debug, Clone)]
pub struct SiteHandle {
    pub(crate) view: SharedValue<SiteView>,
    /// The monotonic clock to which the times in `view` refer.
    pub(crate) clock: LeaseClock,
    pub(crate) begin_serving: Edge<BeginServing>,
    pub(crate) promote: Edge<Promote>,
    pub(crate) leave_site: Edge<LeaveSite>,
    pub(crate) take_over: Edge<TakeOver>,
    pub(crate) resume: Edge<Resume>,
}

impl SiteHandle {
    pub(crate) fn read<T>(&self, query: impl FnOnce(&SiteView, Millis) -> T) -> T {
        // The time is read before the view. In the other order, a delay between the two reads would
        // make the view look outdated, as if the whole process had been paused.
        let now = self.clock.now();
        query(&self.view.get(), now)
    }

    /// Waits until `condition` holds. The condition is checked whenever the `Site` actor publishes
    /// its state, which it does at least once per tick.
    pub(crate) async fn until(&self, condition: impl Fn(&SiteView, Millis) -> bool) {
        let is_met = |view: &SiteView| condition(view, self.clock.now());
        self.view.wait_for(is_met).await;
    }

    /// Returns the present connection to `peer`.
    pub(crate) fn channel_to(&self, peer: Address) -> Option<Arc<RelayChannel>> {
        self.view.get().channels.get(&peer).cloned()
    }

    /// Lets this node take commands as the home of `term`; see [`BeginServing`].
    pub(crate) fn begin_serving(&self, term: Term) {
        self.begin_serving.tell(BeginServing { term });
    }

    /// Makes this node leave its site's roster and hand over, and waits until it has.
    pub(crate) async fn leave(&self) {
        self.leave_site.tell(LeaveSite);
        self.until(|view, _| {
            view.homes.report.condition == Condition::Stopping && view.homes.has_left()
        })
        .await;
    }
}

/// Lets this node's site take over the keys of the site `lost`, and returns the name of this
/// node's site. Waits up to `SHARING_TIME` for the site's other nodes to learn of the take-over.
pub(crate) async fn take_over(
    site: Option<&SiteHandle>,
    lost: &Zone,
) -> Result<Zone, ServiceError> {
    let handle = site.ok_or(TakeoverRefusal::NoSite)?;
    let (reply, result) = oneshot::channel();
    let site = lost.clone();
    handle.take_over.offer(TakeOver { site, reply })?;
    result.await.or(Err(ServiceError::ActorStopped))??;
    let is_shared = handle.until(|view, _| view.homes.are_takeovers_shared());
    let _ = timeout(SHARING_TIME, is_shared).await;
    handle.read(|view, _| {
        // The take-over may have been cancelled meanwhile, by a node of this site that still has a
        // link to the site `lost`.
        if view.homes.taken_over().all(|it| it != lost) {
            return Err(TakeoverRefusal::WithinReach(lost.clone()).into());
        }
        Ok(view.homes.site().clone())
    })
}

/// Ends the wait of this node's site for the sites that it has not heard since it was down. Returns
/// the name of this node's site, and the names of those sites.
pub(crate) async fn resume(
    site: Option<&SiteHandle>,
) -> Result<(Zone, BTreeSet<Zone>), ServiceError> {
    let handle = site.ok_or(ResumptionRefusal::NoPort)?;
    let (reply, result) = oneshot::channel();
    handle.resume.offer(Resume { reply })?;
    let unheard = result.await.or(Err(ServiceError::ActorStopped))??;
    let has_ended = handle.until(|view, _| view.homes.report.queues.unheard.is_empty());
    let has_ended = timeout(SHARING_TIME, has_ended).await;
    has_ended.or(Err(ResumptionRefusal::NoHome))?;
    Ok((handle.read(|view, _| view.homes.site().clone()), unheard))
}

/// Makes this node the home of its site without an election, and returns the site's name.
pub(crate) async fn promote(site: Option<&SiteHandle>) -> Result<Zone, ServiceError> {
    let handle = site.ok_or(PromotionRefusal::NoPort)?;
    let (reply, result) = oneshot::channel();
    handle.promote.offer(Promote { reply })?;
    result.await.or(Err(ServiceError::ActorStopped))??;
    let has_result = handle.until(|view, _| {
        let result = view.homes.promotion();
        result.is_some_and(|it| it.is_err() || view.homes.report.home_term.is_some())
    });
    let _ = timeout(PROMOTION_TIME, has_result).await;
    handle.read(|view, _| {
        view.homes.promotion().unwrap_or(Ok(()))?;
        view.homes.leadership().ok_or(PromotionRefusal::Unfit)?;
        Ok(view.homes.site().clone())
    })
}

/// True if a load balancer should prefer the other nodes. A node with a Redis port then has no
/// home, and any other node has no link.
pub(crate) fn is_cut_off(node: &NodeHandle, site: Option<&SiteHandle>) -> bool {
    match site {
        Some(site) => site.read(|view, now| !view.homes.has_home(now)),
        None => node.topology().has_lost_all_links(),
    }
}
