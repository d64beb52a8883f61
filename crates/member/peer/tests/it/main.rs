//! Tests of members that communicate over loopback, with real threads and directories, and of one
//! member whose peers are fakes that send and record plain bytes.

mod cluster;
mod fake_member;
mod http_api;
mod member;
mod streams;
