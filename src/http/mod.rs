//! The HTTP interface: parses a request, calls the [`service`](crate::service) layer, and formats
//! the result as a response.
//!
//! This layer makes no protocol decisions and never talks to an actor. It owns the wire format of
//! the public contract (routes, status codes, headers and JSON) and the limits on connections and
//! request bodies.
//!
//! | module | job |
//! |---|---|
//! | `error` | every error response: its status and its JSON body |
//! | `budget`, `body` | reading request bodies within limits of size, time and total memory |
//! | `json` | splitting a JSON body into its fields |
//! | `request`, `response` | request headers; building responses |
//! | `endpoint` | the steps before and after every handler |
//! | `handlers` | one function for each route and method |
//! | `routes`, `series` | the route table; the request metrics that start at 0 |
//! | `acceptor` | telling links, peers' calls and clients apart; their connection slots |
//! | `connection`, `cors`, [`server`] | timeouts on each connection; the listener and its workers |

mod acceptor;
mod body;
mod budget;
mod connection;
mod cors;
mod credential_metrics;
mod endpoint;
mod error;
mod handlers;
mod json;
mod request;
mod response;
mod routes;
mod series;
pub mod server;
mod state;

pub use self::acceptor::{Acceptor, ConnectionLimits};
pub use self::routes::configure;
pub use self::series::start_request_series;
pub use self::state::SharedState;
