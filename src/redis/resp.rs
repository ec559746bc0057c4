//! The Redis protocol (RESP): parses requests and encodes replies, within the node's memory
//! budgets.

pub(crate) mod doubles;
pub(crate) mod error;
mod inline;
pub(crate) mod input;
pub(crate) mod outage;
pub(crate) mod output;
pub(crate) mod parser;
pub(crate) mod replies;
pub(crate) mod request;
