//! Lets any thread read the state that the `Site` actor publishes, and send messages to that actor.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;

use super::error::ServiceError;
use super::handle::NodeHandle;
use crate::core::Millis;
use crate::core::id::{Address, Scope, Zone};
use crate::core::redis::home::TakeoverRefusal;
use crate::messages::mailbox::Edge;
pub(crate) use crate::messages::relay_channel::{CallbackRequest, RelayChannel, RelayFailure};
use crate::messages::shared_value::SharedValue;
use crate::messages::site::{AvoidHome, LeaveSite, TakeOver};
pub(crate) use crate::messages::site::{
    HomePermit, RelayedCommands, SiteEvent, SitePort, SiteView,
};
use crate::time::Uptime;

/// After taking over another site's job queues, a node waits this long for the other nodes of its
/// own site to confirm the take-over.
const SHARING_TIME: Duration = Duration::from_secs(3);

/// A handle that reads the `Site` actor's published state and sends messages to the actor. Each
/// client connection has at most one message in flight, which bounds the actor's mailbox.
#[derive(Debug, Clone)]
pub struct SiteHandle {
    pub(crate) view: SharedValue<SiteView>,
    /// The monotonic clock to which the times in `view` refer.
    pub(crate) uptime: Uptime,
    pub(crate) avoid_home: Edge<AvoidHome>,
    pub(crate) leave_site: Edge<LeaveSite>,
    pub(crate) take_over: Edge<TakeOver>,
}

impl SiteHandle {
    pub(crate) fn read<T>(&self, query: impl FnOnce(&SiteView, Millis) -> T) -> T {
        // The time is read before the view. In the other order, a delay between the two reads would
        // make the view look outdated, as if the whole process had been paused.
        let now = self.uptime.now();
        query(&self.view.get(), now)
    }

    /// Waits until `condition` holds. The condition is checked whenever the `Site` actor publishes
    /// its state, which it does at least once per tick.
    pub(crate) async fn until(&self, condition: impl Fn(&SiteView, Millis) -> bool) {
        self.view
            .wait_for(|view| condition(view, self.uptime.now()))
            .await;
    }

    /// Stops sending commands that cannot grant a lock to the node `home` for a while; see
    /// [`AvoidHome`].
    pub(crate) async fn avoid(&self, scope: Scope, home: Address) {
        let (reply, done) = oneshot::channel();
        self.avoid_home.tell(AvoidHome { scope, home, reply });
        let _ = done.await;
    }

    /// Makes this node stop being a home (the node that runs a site's Redis commands), and waits
    /// for the handover; see [`LeaveSite`].
    pub(crate) async fn leave(&self) {
        let (reply, done) = oneshot::channel();
        self.leave_site.tell(LeaveSite { reply });
        let _ = done.await;
    }
}

/// Lets this node's site take over the queues of the site `lost`, and returns the name of this
/// node's site. Waits up to `SHARING_TIME` for the site's other nodes to learn of the take-over.
/// Once they know of it, the take-over survives a restart of this node.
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
        Ok(view.homes.report().member.site.clone())
    })
}

/// True if a load balancer should prefer the other nodes, because this one lacks links.
pub(crate) fn is_cut_off(node: &NodeHandle, site: Option<&SiteHandle>) -> bool {
    match site {
        Some(site) => site.read(|view, now| view.homes.is_cut_off(now)),
        None => node.topology().has_lost_all_links(),
    }
}
