//! Secrets, certificates and tokens, tested against real replica processes.
mod certificates;
mod setup;
