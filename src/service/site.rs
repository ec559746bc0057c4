//! Any thread's access to the `Site` actor.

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

/// A take-over waits this long for the other nodes of its site to confirm it.
const SHARING_TIME: Duration = Duration::from_secs(3);

/// Reads the actor's view, and sends its messages. Each connection has at most one of those under
/// way, which bounds the mailbox.
#[derive(Debug, Clone)]
pub struct SiteHandle {
    pub(crate) view: SharedValue<SiteView>,
    /// The clock of the view's times.
    pub(crate) uptime: Uptime,
    pub(crate) avoid_home: Edge<AvoidHome>,
    pub(crate) leave_site: Edge<LeaveSite>,
    pub(crate) take_over: Edge<TakeOver>,
}

impl SiteHandle {
    pub(crate) fn read<T>(&self, query: impl FnOnce(&SiteView, Millis) -> T) -> T {
        // With the time read first, a thread that was held up takes no old view for a pause.
        let now = self.uptime.now();
        query(&self.view.get(), now)
    }

    /// Waits until `condition` holds. It is checked at each change, and at each tick.
    pub(crate) async fn until(&self, condition: impl Fn(&SiteView, Millis) -> bool) {
        self.view
            .wait_for(|view| condition(view, self.uptime.now()))
            .await;
    }

    /// See [`AvoidHome`].
    pub(crate) async fn avoid(&self, scope: Scope, home: Address) {
        let (reply, done) = oneshot::channel();
        self.avoid_home.tell(AvoidHome { scope, home, reply });
        let _ = done.await;
    }

    /// See [`LeaveSite`].
    pub(crate) async fn leave(&self) {
        let (reply, done) = oneshot::channel();
        self.leave_site.tell(LeaveSite { reply });
        let _ = done.await;
    }
}

/// Lets the node's site stand in for the queues of `lost`, and returns that site's name. The other
/// nodes of the site then know of it, so it survives a restart of this one.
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
        // Another node of the site ends it if that one has a link.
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
