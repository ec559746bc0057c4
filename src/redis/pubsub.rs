//! Published messages, on their way to this node's subscribers and to its peers (ADR 49).

pub(crate) mod channels;
pub(crate) mod deferred;
pub(crate) mod mailbox;
pub(crate) mod publisher;
