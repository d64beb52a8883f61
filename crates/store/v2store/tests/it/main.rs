//! Tests of the store through its public interface.

mod auth;
mod client;
mod keys;
mod model;
mod requests;
mod size;
mod snapshot;
mod watch;
