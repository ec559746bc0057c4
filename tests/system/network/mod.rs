//! Nodes in network namespaces, on paths with delay, loss, little bandwidth and partitions.

mod commands;
mod copies;
mod deletes;
mod distance;
mod growth;
mod haproxy;
mod init_balancer;
mod logouts;
mod one_redis;
mod redis_heal;
mod redis_messages;
mod redis_sites;
mod site_faults;
mod status;
mod two_sites;
