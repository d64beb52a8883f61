//! Tests of the whole state machine with a real db file.

mod apply;
mod auth;
mod crash;
mod fixture;
mod helpers;
mod long_apply;
mod model;
mod replay;
mod replies;
mod restart;
mod txn;
mod unusual_entries;
