//! The `causet` command as an operator meets it: processes, exit codes, what is printed.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod cluster;
mod demo;
mod export;
mod foreign_cluster;
mod forget;
mod health;
mod help;
mod keys;
mod replica;
mod replicas;
mod repository;
mod settings;
mod status;
mod support;
mod view_and_shards;
