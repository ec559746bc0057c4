//! The health of a cluster: gathers a report from every member, and judges them together.
//!
//! A node runs this code for `GET /status`, with its calls to peers as the source of reports.
//! `causet status` takes the reports from that route and judges them with the same code.
//!
//! | module | job |
//! |---|---|
//! | `metrics`, `digest`, `report` | the data that one member reports |
//! | `links`, `refusals` | facts that are read from a member's metrics |
//! | `poll` | collects the reports, and again while they disagree |
//! | `snapshot` | combines them into one description |
//! | `finding`, `security`, `zones`, `diagnosis` | the problems and warnings, each with advice |
//! | `json` | the result as JSON |

pub(crate) mod diagnosis;
pub(crate) mod digest;
pub(crate) mod finding;
pub(crate) mod json;
pub(crate) mod links;
pub(crate) mod metrics;
pub(crate) mod poll;
mod refusals;
pub(crate) mod report;
pub(crate) mod security;
pub(crate) mod snapshot;
mod zones;
