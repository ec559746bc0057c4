//! The actors. Each one decodes a message, calls the protocol logic in `core`, and carries out the
//! effects.
//!
//! ```text
//! client ──▶ http ──▶ service ──▶ Causality ◀──▶ Store ──▶ disk
//!                        │         ▲     ▲
//!                        ▼         │     │
//!                      View ◀──────┘     ▼
//!                        └─────────▶ Broadcaster ──▶ PeerLink (one per peer) ──▶ peers
//! ```
//!
//! - [`causality`] orders all writes, and serves, delays or refuses clients' requests.
//! - [`store`] holds the current version of each key, and persists it.
//! - [`view`] owns the membership and the shard map.
//! - [`broadcaster`] starts one [`peer_link`] for each peer, and routes messages to them.
//! - [`peer_link`] sends pushes, heartbeats and repair requests to one peer, and reports the
//!   results to `Causality` and `View`.
//! - [`site`] chooses the nodes that run this node's Redis commands, and owns the connections on
//!   which the commands are relayed to those nodes.
//!
//! No actor's module imports another's. Actors send each other messages only through typed channels
//! (`Edge`), which the `node` module connects.

pub mod broadcaster;
pub mod causality;
pub mod peer_link;
pub mod site;
pub mod store;
pub mod view;
