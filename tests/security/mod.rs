//! Secrets, certificates and tokens, tested against real replica processes.

mod certificates;
mod command_errors;
mod commands;
mod grants;
mod handshakes;
mod peers;
mod routes;
mod setup;
mod tokens;
mod tokens_file;
