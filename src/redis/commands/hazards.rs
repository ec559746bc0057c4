//! Warns the operator of an LTRIM that takes a batch from a list to which another site still adds
//! (ADR 65).
//!
//! Consuming a batch by LRANGE and then LTRIM is safe on a single Redis server. If several sites
//! write the list, the LTRIM races with their writes, and can lose some. Such an LTRIM gets here
//! only in a transaction or script, because it is refused otherwise.

use super::context::Context;
use crate::core::id::Key;
use crate::core::roles::KeyHome;
use crate::time::{SystemClock, WallClock};

/// Returns how many elements an LTRIM with these bounds removes, whatever the list's length. Any
/// other form keeps a fixed number, as for a capped feed, and gives `None`.
pub(crate) fn batch_size(bounds: [i64; 2]) -> Option<u64> {
    match bounds {
        [first, -1] if first > 0 => Some(first.unsigned_abs()),
        [0, last] if last < -1 => Some(last.unsigned_abs() - 1),
        _ => None,
    }
}

/// Warns if an LTRIM appears to consume a batch that LRANGE has read, which can lose another site's
/// elements. Call it before the LTRIM changes the list, whose length is `len`.
pub(super) async fn inspect_trim(context: &Context<'_>, key: &Key, bounds: [i64; 2], len: usize) {
    let Some(count) = batch_size(bounds) else {
        return;
    };
    // A delegated LTRIM is always examined, because the preceding LRANGE may have run on another
    // node.
    let is_delegated = context.home.is_some();
    if context.port.site.hazards.is_batch(key, count, len as u64) || is_delegated {
        inspect(context, key).await;
    }
}

/// Warns if another site has written elements of `key`.
async fn inspect(context: &Context<'_>, key: &Key) {
    let site = &context.port.site;
    let node = context.store.handle();
    let topology = node.topology();
    let now_s = SystemClock.now_ms() / 1_000;
    if site.roles().home_of([key]) != KeyHome::Site
        || topology.sites.values().all(|it| it == site.name())
        || site.hazards.has_warned_lately(now_s)
    {
        return;
    }
    let contributors = node.contributors(key.clone()).await;
    let mut sites = (contributors.iter()).filter_map(|it| topology.sites.get(&it.address()));
    if let Some(other) = sites.find(|it| *it != site.name()) {
        log::warn!("LTRIM takes writes of site {other}, and may lose some; see `causet status`");
        site.hazards.warn(key, now_s, node.metrics());
    }
}
