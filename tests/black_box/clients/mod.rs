//! The client libraries, against replicas that are killed and frozen, and behind faulty proxies.

mod cases;
mod javascript;
mod lost_site;
mod mirror_program;
mod mirrors;
mod python;
mod python_watch;
mod rust;
mod rust_driver;
mod rust_patches;
mod rust_watch;
mod scripted_network;
mod secured;
