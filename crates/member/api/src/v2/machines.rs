//! `/v2/machines`: the client URLs of all members.

use bytes::Bytes;
use http::{Method, Response, StatusCode};
use pintle_node::Node;

use super::error_response::method_not_allowed;
use crate::http_response::{TEXT, typed_response};

/// Responds to a request.
pub(super) fn answer(node: &Node, method: &Method) -> Response<Bytes> {
    if !matches!(*method, Method::GET | Method::HEAD) {
        return method_not_allowed("GET,HEAD");
    }
    let members = node.membership().list().into_iter();
    let mut urls: Vec<String> = members.flat_map(|member| member.client_urls).collect();
    urls.sort();
    typed_response(StatusCode::OK, TEXT, urls.join(", "))
}
