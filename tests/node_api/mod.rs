//! The HTTP contract, tested against real replica processes.
//!
//! These tests are derived from the contract, not from the implementation: if the two disagree, the
//! contract decides. Each module names the section that it checks. Every test starts its own
//! replicas on its own ports. Scenarios that need a real network are in `tests/containers/`.

mod accidents;
mod adding;
mod beyond;
mod bodies;
mod causality;
mod clients;
mod comparing;
mod connections;
mod copies;
mod crashes;
mod cuts;
mod dealing;
mod deferral;
mod dependencies;
mod disk;
mod ends;
mod errors;
mod expiry;
mod forgetting;
mod hosts;
mod keys;
mod limits;
mod lists;
mod membership;
mod metadata;
mod removal;
mod resharding;
mod results;
mod roaming;
mod shards;
mod shutdown;
mod start;
mod status;
mod stored;
mod timing;
mod values;
