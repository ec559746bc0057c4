//! Secrets, certificates and tokens, tested against real replica processes.

mod capture;
mod certificates;
mod command_errors;
mod commands;
mod contract;
mod grants;
mod handshakes;
mod leaks;
mod peers;
mod rotation;
mod routes;
mod setup;
mod tokens;
mod tokens_file;
mod watch;
