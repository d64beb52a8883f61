//! The gRPC methods: a constant for each, and the trait [`Rpc`] for the requests of unary ones.

#[path = "generated/rpc.rs"]
mod methods;

use std::marker::PhantomData;

pub use methods::*;
use prost::Message;

/// The request of a call with one reply. This includes a lease renewal on a stream of its own.
pub trait Rpc: Message {
    /// The type of the reply.
    type Reply: Message + Default;
    /// The path of the method.
    const PATH: &str;
}

/// A gRPC method with the types of its messages.
#[derive(Debug)]
pub struct Method<Request, Reply> {
    /// The service with its package, such as `etcdserverpb.KV`.
    pub service: &'static str,
    /// The name within the service, such as `Put`.
    pub name: &'static str,
    /// The path, such as `/etcdserverpb.KV/Put`.
    pub path: &'static str,
    messages: PhantomData<fn(Request) -> Reply>,
}

impl<Request, Reply> Method<Request, Reply> {
    const fn new(service: &'static str, name: &'static str, path: &'static str) -> Self {
        Self { service, name, path, messages: PhantomData }
    }
}
