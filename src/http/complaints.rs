//! Complaints in the log about what others send, at most one a minute of each kind for each sender.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use crate::core::Millis;
use crate::core::wire::WireError;
use crate::time::Uptime;
use crate::transport::Call;

/// Senders whose last complaint is remembered; beyond, all are forgotten and may be logged again.
const SENDERS_MAX: usize = 1_024;
const EVERY_MS: Millis = 60_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Message,
    Datagram,
    Member,
}

/// A kind of complaint, and about whom.
type Subject = (Kind, Option<IpAddr>);

/// When there was last a complaint of each kind about each sender. Clones share that.
#[derive(Debug, Clone)]
pub(super) struct Complaints {
    uptime: Uptime,
    made: Arc<Mutex<BTreeMap<Subject, Millis>>>,
}

impl Complaints {
    pub(super) fn new(uptime: Uptime) -> Self {
        let made = Arc::default();
        Self { uptime, made }
    }

    /// A peer's message was not understood.
    pub(super) fn about_message(&self, call: Call, peer: Option<IpAddr>, error: &WireError) {
        if self.may_make(Kind::Message, peer, self.uptime.now()) {
            let (name, peer) = (call.name(), name_of(peer));
            log::warn!("a {name} from {peer} is not understood: {error}");
        }
    }

    /// A datagram had no valid envelope.
    pub(super) fn about_datagram(&self, total: u64, error: &WireError) {
        if self.may_make(Kind::Datagram, None, self.uptime.now()) {
            log::warn!("{total} SWIM datagrams refused so far, the last because: {error}");
        }
    }

    /// A request has no metadata, but a member of this name that was probably meant to be it. `sender` is its client, or the node that has
    /// passed it on.
    pub(super) fn about_member(&self, name: &str, sender: Option<IpAddr>) {
        if self.may_make(Kind::Member, sender, self.uptime.now()) {
            let sender = name_of(sender);
            log::warn!(
                "a request that {sender} has sent or passed on has {name:?} instead of \"causal-metadata\": it is ignored"
            );
        }
    }

    /// Whether there may be one now; then it counts as made.
    fn may_make(&self, kind: Kind, sender: Option<IpAddr>, now: Millis) -> bool {
        let mut made = self.made.lock().expect("nothing panics holding it");
        if made.len() >= SENDERS_MAX {
            made.clear();
        }
        let last = made.get(&(kind, sender));
        let is_due = last.is_none_or(|last| now.saturating_sub(*last) >= EVERY_MS);
        if is_due {
            made.insert((kind, sender), now);
        }
        is_due
    }
}

fn name_of(sender: Option<IpAddr>) -> String {
    sender.map_or_else(|| "somebody".to_owned(), |ip| ip.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sender_is_complained_of_once_a_minute_for_each_kind() {
        let complaints = Complaints::new(Uptime::starting());
        let may = |kind, sender, now| complaints.may_make(kind, sender, now);
        let one = Some([127, 0, 0, 1].into());
        assert!(may(Kind::Message, one, 0) && !may(Kind::Message, one, EVERY_MS - 1));
        assert!(may(Kind::Message, None, 1), "another one");
        assert!(may(Kind::Member, one, 1), "of another kind");
        assert!(may(Kind::Message, one, EVERY_MS));
    }
}
