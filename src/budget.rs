//! The limits on the memory of requests and responses, which the HTTP and Redis ports share.

mod bodies;
mod responses;

pub(crate) use self::bodies::{BodyBudget, BudgetExceeded, Reservation};
pub use self::responses::ResponseBudget;
pub(crate) use self::responses::{Charge, Hold};
