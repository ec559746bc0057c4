//! Web applications at two sites: the middleware, Django's backends, and the example board.
//!
//! A browser takes seconds to start, so each test with one is a visit with several steps.

mod board;
mod cookies;
mod django;
mod django_histories;
mod django_sites;
mod lost_region;
mod outage;
mod servers;
mod shared_caches;
