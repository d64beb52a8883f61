//! Tests the watch hub with a simple in-memory store and with the real one.

mod memory_store;
mod random;
mod real_store;
mod slow_clients;
mod streams;
mod threads;
