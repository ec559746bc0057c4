//! Secrets, certificates and tokens, tested against real replica processes.

mod certificates;
mod grants;
mod routes;
mod setup;
mod tokens;
mod tokens_file;
mod handshakes;
mod peers;
mod command_errors;
mod commands;
