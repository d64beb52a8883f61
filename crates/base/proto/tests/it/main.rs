//! Comparison of the messages with those of etcd.

mod bytes;
mod json;
mod names;
