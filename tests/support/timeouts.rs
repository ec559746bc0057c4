//! The timeouts of all nodes that a test starts.
//!
//! A busy machine can pause a process for longer than the default timeouts. Its peers then break
//! their links and refuse requests, which fails a test that is about something else. Nodes
//! therefore get long timeouts, unless their test first calls [`detect_silence`] or
//! [`use_defaults`]. A killed or stopped node is noticed in any case, because its connections end.
//!
//! No test outlasts the long timeouts, so a test that depends on one fails every time. Three such
//! dependencies are easy to miss. A node counts the last report of a killed peer until the link
//! would have timed out, which delays the removal of expired values. A node that has served a
//! repair also keeps its handoff copies for the call timeout. And the lease of a Redis home scales
//! with the link's timeout, so a site outlasts planned stops, but no crash of a node on its roster.
//!
//! The timeouts are environment variables, so a test's own flag or variable overrides them.

use std::cell::Cell;

/// Pairs of an environment variable and its value.
type Variables = &'static [(&'static str, &'static str)];

const LONG: Variables = &[
    ("CAUSET_LINK_BREAK_MS", NEVER_MS),
    ("CAUSET_CALL_TIMEOUT_MS", NEVER_MS),
    ("CAUSET_CLIENT_TIMEOUT_MS", NEVER_MS),
    ("CAUSET_STARTUP_GRACE_MS", NEVER_MS),
    // A node exits with an error if its whole stop takes 8 s.
    ("CAUSET_FLUSH_MS", "5000"),
];

const DETECTING_SILENCE: Variables = &[
    ("CAUSET_LINK_BREAK_MS", "2000"),
    ("CAUSET_CALL_TIMEOUT_MS", "4000"),
    ("CAUSET_CLIENT_TIMEOUT_MS", NEVER_MS),
];

/// Settings that shorten two waits after a link has broken: until the peer leaves the view, and
/// until the next connection carries data.
pub(crate) const QUICK_RECOVERY: &[(&str, &str)] = &[("suspicion-ms", "100"), ("settle-ms", "100")];

/// A value for a setting in milliseconds that no test outlasts.
pub(crate) const NEVER_MS: &str = "3600000";

thread_local! {
    static CHOSEN: Cell<Variables> = const { Cell::new(LONG) };
}

/// Makes the nodes of the calling test give up on a silent peer after a few seconds. Call it first
/// in a test that needs a frozen or partitioned node to be noticed.
pub(crate) fn detect_silence() {
    CHOSEN.set(DETECTING_SILENCE);
}

/// Gives the nodes of the calling test the product's default timeouts. Call it only if those are
/// the test's subject.
pub(crate) fn use_defaults() {
    CHOSEN.set(&[]);
}

/// Returns the variables that the calling test's nodes get.
pub(crate) fn variables() -> Variables {
    CHOSEN.get()
}
