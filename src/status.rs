//! The health of a cluster: gathers a report from every member, and judges them together.
//!
//! A node runs this code for `GET /status`, with its calls to peers as the source of reports.
//! `causet status` takes the reports from that route and judges them with the same code.
//!
//! | module | job |
//! |---|---|
//! | `report`, `gauges`, `links`, `digest`, `slot_clocks` | the data that one member reports |
//! | `samples` | the metrics from which the gauges are taken |
//! | `poll` | collects the reports, and again while they disagree |
//! | `snapshot` | combines them into one description |
//! | `finding`, `evidence`, `outages`, `security`, `zones` | problems and warnings, with advice |
//! | `diagnosis` | the remaining checks, and the verdict |
//! | `level` | the level, and when to suggest raising it |
//! | `capacity` | whether the data fits into fewer shards |
//! | `json` | the result as JSON |

pub(crate) mod capacity;
pub(crate) mod diagnosis;
pub(crate) mod digest;
mod evidence;
pub(crate) mod finding;
pub(crate) mod gauges;
pub(crate) mod json;
pub(crate) mod level;
pub(crate) mod links;
mod outages;
pub(crate) mod poll;
pub(crate) mod report;
mod samples;
pub(crate) mod security;
pub(crate) mod slot_clocks;
pub(crate) mod snapshot;
#[cfg(test)]
mod tests;
mod zones;
