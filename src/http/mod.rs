//! The HTTP interface: parses a request, calls the [`service`](crate::service) layer, and formats
//! the result as a response.
//!
//! This layer makes no protocol decisions and never talks to an actor. It owns the wire format of
//! the public contract (routes, status codes, headers and JSON) and the limits on connections and
//! request bodies.
//!
//! | module | job |
//! |---|---|
//! | `error`, `fixed_responses` | every error response: its status and its JSON body |
//! | `budget`, `body` | reading request bodies within limits of size, time and total memory |
//! | `json` | splitting a JSON body into its fields |
//! | `target`, `request`, `response` | the path and query; request headers; building responses |
//! | `access`, `audit` | the rule for access to each route; the log of admin actions |
//! | `shedding`, `gate` | the requests that an overloaded node refuses; cheap refusals |
//! | `head` | where a request ends, for `connection` and `gate` |
//! | `endpoint` | the steps before and after every handler |
//! | `handlers` | one function for each route and method |
//! | `route`, `routes`, `series` | the routes; their handlers; the request metrics that start at 0 |
//! | `acceptor` | telling links, peers' calls and clients apart; their connection slots |
//! | `inline` | serving some connections on the actors' thread |
//! | `connection`, `cors`, [`server`] | timeouts on each connection; the listener and its workers |

mod acceptor;
mod access;
mod audit;
mod body;
mod budget;
mod connection;
mod cors;
mod credential_metrics;
mod endpoint;
mod error;
mod fixed_responses;
mod gate;
mod handlers;
mod head;
mod inline;
mod json;
#[cfg(test)]
mod openapi;
mod request;
mod response;
mod route;
mod routes;
mod series;
pub mod server;
mod shedding;
mod state;
mod target;

pub use self::acceptor::{Acceptor, ConnectionLimits};
pub use self::route::Route;
pub use self::routes::configure;
pub use self::series::start_request_series;
pub use self::state::SharedState;
