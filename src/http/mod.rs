//! The HTTP interface: parses a request, calls the [`service`](crate::service) layer, and formats
//! the result as a response.
//!
//! This layer makes no protocol decisions, never talks to an actor, and owns no socket. It has the
//! wire format of the public contract (routes, status codes, headers and JSON) and the limits on
//! request bodies.
//!
//! | module | job |
//! |---|---|
//! | `route`, `dispatch` | the list of routes; finding a request's handler |
//! | `handlers` | one function for each route and method |
//! | `handler_wrapper` | the steps before and after every handler |
//! | `access`, `audit`, `cors` | who may use each route; the log of admin actions |
//! | `target`, `request`, `json` | parsing the path and query, the headers, and the body |
//! | `precondition` | `If-Match` and `If-None-Match` on a write |
//! | `response`, `error` | building responses; every error's status and JSON body |
//! | `body`, `shedding` | limits of size, time and memory; refusals under overload |
//! | `state`, `connection_state` | the state of a node, a thread and a connection |
//! | `series`, `credential_metrics` | initializing request metrics; gauges about credentials |

mod access;
mod audit;
mod body;
mod connection_state;
pub(crate) mod cors;
mod credential_metrics;
mod dispatch;
mod error;
mod handler_wrapper;
mod handlers;
mod json;
mod precondition;
mod request;
mod response;
mod route;
mod series;
mod shedding;
mod state;
mod target;

pub(crate) use self::connection_state::{Channel, ConnectionState, Phase};
pub use self::dispatch::configure;
pub(crate) use self::dispatch::configure_lazily;
pub use self::route::Route;
pub use self::series::start_request_series;
pub use self::state::SharedState;
pub(crate) use self::state::{ConnectionGauges, RedisActivity};

#[cfg(test)]
mod tests {
    mod openapi;
}
