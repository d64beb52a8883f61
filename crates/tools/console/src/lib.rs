//! The web console: its pages (`web/`), and the calls that they make.
//!
//! ```text
//!   browser --> guard --GET--> assets
//!                 `----POST /console/api/NAME--> calls --> session --> the API of a cluster
//! ```
//!
//! A member and `ctl console` serve the same code. It knows a cluster only as a client does, so it
//! also works with etcd.
//!
//! Guarantees:
//!
//! - A call has the rights of the browser's user or certificate, or of the user of `ctl`. A member
//!   asks the others only for reports that it would give to that user itself.
//! - Without [`Options::allows_writes`], no call changes a key.
//! - A change is refused if its key was changed after the page has read it. Only a user who may
//!   not read the key writes without that check.
//! - A page of another origin can make no call.
//!
//! Long work is done in parts, each of which says where the next one begins.
//!
//! Files in reading order: this one, `guard`, `calls`, `session`, `logins`, `rights`, `keys`,
//! `overview`, `backups`, `space`, `leases`, `users`; `json`, `error`, `assets`, `loopback`.

mod assets;
mod backups;
mod calls;
mod error;
mod guard;
mod json;
mod keys;
mod leases;
mod logins;
mod loopback;
mod overview;
mod rights;
mod session;
mod space;
mod users;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, LOCATION};
use http::{HeaderValue, Method, Request, Response, StatusCode};

use error::{Error, Kind};
use guard::Guard;
pub use loopback::serve;
use session::Cluster;
pub use session::Visitor;

/// The settings of a console.
#[derive(Debug)]
pub struct Options {
    /// The way to the cluster. Each browser can log in with its user or token.
    pub connector: pintle_client::Connector,
    pub allows_writes: bool,
    /// The names that a `Host` header may have, beside `localhost` and IP addresses. They are also
    /// the names of proxies that an `Origin` header may have.
    pub host_names: Vec<String>,
    /// A text that each call must have.
    pub secret: Option<String>,
    /// The name in the header; without it, the names of the members.
    pub cluster_name: Option<String>,
}

/// Answers the requests for `/console/`.
#[derive(Debug)]
pub struct Console {
    guard: Guard,
    cluster: Cluster,
}

impl Console {
    /// Creates a console whose connections run on the current runtime.
    pub fn new(options: Options) -> Result<Self, pintle_client::Error> {
        let Options { connector, allows_writes, host_names, secret, cluster_name } = options;
        let guard = Guard { host_names, secret };
        Ok(Self { guard, cluster: Cluster::new(connector, allows_writes, cluster_name)? })
    }

    /// Answers a request. `visitor` is given if the console runs in a member.
    pub async fn answer(
        &self,
        request: Request<Bytes>,
        visitor: Option<Visitor>,
    ) -> Response<Bytes> {
        let mut response = self.route(request, visitor).await.unwrap_or_else(|error| {
            let mut response = typed_response("application/json", error.to_json());
            *response.status_mut() = error.kind.status();
            response
        });
        guard::add_headers(response.headers_mut());
        response
    }

    async fn route(
        &self,
        request: Request<Bytes>,
        visitor: Option<Visitor>,
    ) -> Result<Response<Bytes>, Error> {
        let (parts, body) = request.into_parts();
        if !visitor.as_ref().is_some_and(|visitor| visitor.is_tls) {
            self.guard.check_host(&parts)?;
        }
        let not_found = || Error::new(Kind::NotFound, "there is no such page or call");
        let path = match parts.uri.path() {
            "/" | "/console" => return Ok(redirect_to_start()),
            path => path.strip_prefix("/console/").ok_or_else(not_found)?,
        };
        match (&parts.method, path.strip_prefix("api/")) {
            (&Method::POST, Some(name)) => {
                self.guard.check_call(&parts)?;
                let reply = calls::run(&self.cluster, visitor, name, &body).await?;
                Ok(typed_response("application/json", reply.to_string()))
            }
            (&Method::GET | &Method::HEAD, None) => {
                let (content_type, text) = assets::find(path).ok_or_else(not_found)?;
                Ok(typed_response(content_type, text))
            }
            _ => Err(not_found()),
        }
    }
}

fn typed_response(content_type: &'static str, body: impl Into<Bytes>) -> Response<Bytes> {
    let mut response = Response::new(body.into());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// The location is relative, so that it keeps the path of a proxy.
fn redirect_to_start() -> Response<Bytes> {
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = StatusCode::FOUND;
    response.headers_mut().insert(LOCATION, HeaderValue::from_static("console/"));
    response
}
