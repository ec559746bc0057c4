//! Runs each command at its *home*: the one node of a site that runs the site's Redis commands
//! (ADR 48). The `Site` actor elects the homes.
//!
//! | module | job |
//! |---|---|
//! | `dispatch` | runs a command here, or has its home run it |
//! | `retries` | the waits between a command's attempts |
//! | `relay` | the message to a home or an owner |
//! | `replies` | the wait of a home's replies for its lease and for copies |
//! | `accession` | the preparation of a new home |
//! | `delegation` | the commands that a home passes on to an owner of their keys |
//! | `hosting`, `threads` | the commands that peers relay, and the threads that run them |
//! | `events` | the task that acts on the events of the `Site` actor |
//! | `arrivals` | the published messages of other nodes |
//! | `waiters` | the wake-ups of blocked commands |
//! | `gauges` | the metrics of scripts and subscribers |

mod accession;
mod arrivals;
mod delegation;
pub(crate) mod dispatch;
pub(crate) mod events;
mod gauges;
mod hosting;
mod relay;
pub(crate) mod replies;
mod retries;
pub(crate) mod threads;
pub(super) mod waiters;

use std::time::Duration;

use crate::core::redis::home::TICK_MS;

const TICK: Duration = Duration::from_millis(TICK_MS);
