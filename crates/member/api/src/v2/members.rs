//! `/v2/members`: the members of the cluster.

use std::future::Future;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderName, HeaderValue, Method, Response, StatusCode};
use pintle_net::Url;
use pintle_node::{Error, Node, Rejected};
use pintle_proto::etcdserverpb::Member;
use pintle_proto::json::{Escaping, Scanner, write_json_string};
use pintle_v2store::auth::Client;
use serde_json::Value;

use super::error_response::{JSON, json_error, method_not_allowed};
use crate::http_body::{Request, read_body};
use crate::http_response::{text_response, typed_response};

const CLUSTER_ID: HeaderName = HeaderName::from_static("x-etcd-cluster-id");

/// The type of a request body, as Go's errors describe it.
const REQUEST_TYPE: &str = r#"struct { PeerURLs []string "json:\"peerURLs\"" }"#;

/// Responds to a request.
pub(super) async fn answer(node: &Node, client: &Client, request: Request) -> Response<Bytes> {
    let method = request.parts.method.clone();
    if !matches!(method, Method::GET | Method::POST | Method::DELETE | Method::PUT) {
        return method_not_allowed("GET,POST,DELETE,PUT");
    }
    if method != Method::GET && !client.is_root() {
        return json_error(StatusCode::UNAUTHORIZED, "Insufficient credentials");
    }
    let path = pintle_urltext::unescape_valid(request.parts.uri.path());
    let path = String::from_utf8_lossy(&path).into_owned();
    let name = path.strip_prefix("/v2/members").unwrap_or_default();
    let name = name.trim_prefix('/');
    let mut response = match method {
        Method::GET => read(node, name),
        Method::POST => add(node, request).await.unwrap_or_else(|refused| refused),
        _ => change(node, name, request).await.unwrap_or_else(|refused| refused),
    };
    let cluster_id = format!("{:x}", node.v2().member_state().cluster_id);
    if let Ok(cluster_id) = HeaderValue::from_str(&cluster_id) {
        response.headers_mut().insert(CLUSTER_ID, cluster_id);
    }
    response
}

fn read(node: &Node, name: &str) -> Response<Bytes> {
    let members = node.membership().list();
    match name {
        "" => {
            let members: Vec<String> = members.iter().map(member_json).collect();
            let body = format!("{{\"members\":[{}]}}\n", members.join(","));
            typed_response(StatusCode::OK, JSON, body)
        }
        "leader" => {
            let leader = node.status().response().leader;
            match members.iter().find(|member| member.id == leader) {
                Some(leader) => {
                    typed_response(StatusCode::OK, JSON, format!("{}\n", member_json(leader)))
                }
                None => json_error(StatusCode::SERVICE_UNAVAILABLE, "During election"),
            }
        }
        _ => json_error(StatusCode::NOT_FOUND, "Not found"),
    }
}

async fn add(node: &Node, request: Request) -> Result<Response<Bytes>, Response<Bytes>> {
    let urls = read_peer_urls(request).await?;
    let added = run(node, node.membership().add(&urls, false)).await;
    let (member, _) = added.map_err(|error| match error {
        Error::Rejected(Rejected::MemberIdExists) => {
            json_error(StatusCode::CONFLICT, "membership: ID exists")
        }
        error => change_error(&error, ""),
    })?;
    let body = format!("{}\n", member_json(&member));
    Ok(typed_response(StatusCode::CREATED, JSON, body))
}

/// Removes a member, or changes its peer URLs.
async fn change(
    node: &Node,
    name: &str,
    request: Request,
) -> Result<Response<Bytes>, Response<Bytes>> {
    if name.is_empty() {
        return Err(text_response(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n"));
    }
    let id = parse_id(name).ok_or_else(|| no_such_member(name))?;
    let id_text = format!("{id:x}");
    let changed = if request.parts.method == Method::DELETE {
        run(node, node.membership().remove(id)).await.map_err(|error| match error {
            Error::Rejected(Rejected::MemberIdRemoved) => {
                let text = format!("Member permanently removed: {id_text}");
                json_error(StatusCode::GONE, &text)
            }
            error => change_error(&error, &id_text),
        })
    } else {
        let urls = read_peer_urls(request).await?;
        let updated = run(node, node.membership().update(id, &urls)).await;
        updated.map_err(|error| change_error(&error, &id_text))
    };
    changed.map(|_| {
        let mut response = Response::new(Bytes::new());
        *response.status_mut() = StatusCode::NO_CONTENT;
        response
    })
}

/// Runs a change of the members within the time limit of requests. If the v3 API has
/// authentication, it is refused: users of the v2 API have no rights there.
async fn run<T>(node: &Node, change: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    if node.auth().is_enabled() {
        return Err(Error::Rejected(Rejected::UserEmpty));
    }
    node.within_request_timeout(change).await
}

fn change_error(error: &Error, id: &str) -> Response<Bytes> {
    match error {
        Error::Rejected(Rejected::PeerUrlExists) => {
            json_error(StatusCode::CONFLICT, "membership: peerURL exists")
        }
        Error::Rejected(Rejected::MemberNotFound) => no_such_member(id),
        error => {
            tracing::warn!(%error, "failed to change the members with the v2 API");
            json_error(StatusCode::INTERNAL_SERVER_ERROR, "Internal Server Error")
        }
    }
}

fn no_such_member(id: &str) -> Response<Bytes> {
    json_error(StatusCode::NOT_FOUND, &format!("No such member: {id}"))
}

fn parse_id(text: &str) -> Option<u64> {
    let is_hex = text.bytes().all(|byte| byte.is_ascii_hexdigit());
    u64::from_str_radix(text, 16).ok().filter(|_| is_hex)
}

fn member_json(member: &Member) -> String {
    let mut json = format!("{{\"id\":\"{:x}\",\"name\":", member.id).into_bytes();
    write_json_string(&member.name, Escaping::Html, &mut json);
    for (name, urls) in [("peerURLs", &member.peer_urls), ("clientURLs", &member.client_urls)] {
        json.extend_from_slice(format!(",\"{name}\":[").as_bytes());
        for (at, url) in urls.iter().enumerate() {
            if at > 0 {
                json.push(b',');
            }
            write_json_string(url, Escaping::Html, &mut json);
        }
        json.push(b']');
    }
    json.push(b'}');
    String::from_utf8_lossy(&json).into_owned()
}

/// Returns the peer URLs in the body of a request, in their order by text.
async fn read_peer_urls(mut request: Request) -> Result<Vec<String>, Response<Bytes>> {
    let header = request.parts.headers.get(CONTENT_TYPE);
    let header = header.map(|value| String::from_utf8_lossy(value.as_bytes()));
    let mut content_type = header.unwrap_or_default().into_owned();
    // As in etcd, only a type with parameters may be in upper case.
    if let Some((before, _)) = content_type.split_once(';') {
        content_type = before.trim().to_lowercase();
    }
    if content_type != JSON {
        let text = format!("Bad Content-Type {content_type}, accept {JSON}");
        return Err(json_error(StatusCode::UNSUPPORTED_MEDIA_TYPE, &text));
    }
    let bad_request = |text: String| json_error(StatusCode::BAD_REQUEST, &text);
    let body = read_body(&mut request.body, pintle_v2store::MAX_FORM_LEN).await;
    let body = body.map_err(|_| bad_request("unexpected EOF".to_owned()))?;
    peer_urls(&body).map_err(bad_request)
}

/// Parses the body of a request. Errors have the texts of etcd.
fn peer_urls(json: &[u8]) -> Result<Vec<String>, String> {
    check_syntax(json)?;
    let value: Value =
        serde_json::from_str(&String::from_utf8_lossy(json)).map_err(|error| error.to_string())?;
    let fields = match value {
        Value::Object(fields) => fields,
        Value::Null => serde_json::Map::new(),
        other => return Err(type_error(&other, &format!("Go value of type {REQUEST_TYPE}"))),
    };
    let mut given = fields.into_iter().filter(|(name, _)| name.eq_ignore_ascii_case("peerURLs"));
    let urls = match given.next_back().map(|(_, value)| value) {
        Some(Value::Array(urls)) => urls,
        None | Some(Value::Null) => Vec::new(),
        Some(other) => {
            return Err(type_error(&other, "Go struct field .peerURLs of type []string"));
        }
    };
    let urls: Result<Vec<String>, String> = urls
        .into_iter()
        .map(|url| match url {
            Value::String(url) => Ok(url),
            Value::Null => Ok(String::new()),
            other => Err(type_error(&other, "Go struct field .peerURLs of type string")),
        })
        .collect();
    let urls: Result<Vec<Url>, _> = urls?.iter().map(|url| Url::parse(url)).collect();
    let mut urls = urls.map_err(|error| error.to_string())?;
    if urls.is_empty() {
        return Err("no valid URLs given".to_owned());
    }
    urls.sort();
    Ok(urls.iter().map(Url::to_string).collect())
}

/// Checks that a text is one JSON value, with the errors of Go.
fn check_syntax(json: &[u8]) -> Result<(), String> {
    let mut scanner = Scanner::new();
    let end = match scanner.feed(json).map_err(|error| error.to_string())? {
        Some(end) => end,
        // A number ends with the next byte.
        None => match scanner.feed(b" ").map_err(|error| error.to_string())? {
            Some(_) => json.len(),
            None => return Err("unexpected end of JSON input".to_owned()),
        },
    };
    let rest = String::from_utf8_lossy(&json[end..]);
    match rest.trim_start_matches([' ', '\t', '\r', '\n']).chars().next() {
        Some(next) => Err(format!("invalid character {next:?} after top-level value")),
        None => Ok(()),
    }
}

fn type_error(value: &Value, expected: &str) -> String {
    let found = match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    format!("json: cannot unmarshal {found} into {expected}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_always_has_lists_of_urls() {
        let member = Member { id: 0xab, peer_urls: vec!["http://a:1".into()], ..Member::default() };
        let json = r#"{"id":"ab","name":"","peerURLs":["http://a:1"],"clientURLs":[]}"#;
        assert_eq!(member_json(&member), json);
    }

    #[test]
    fn ids_are_hexadecimal_numbers() {
        assert_eq!(parse_id("00AbC"), Some(0xabc));
        for text in ["", "+1", "1_1", "zz", "12345678901234567", "12/34"] {
            assert_eq!(parse_id(text), None, "{text}");
        }
    }

    #[test]
    fn peer_urls_are_sorted_and_errors_are_those_of_etcd() {
        let urls = peer_urls(br#" {"PeerURLs":[" http://b:1","http://a:1"],"x":[1]} "#);
        assert_eq!(urls.unwrap(), ["http://a:1", "http://b:1"]);
        for (json, error) in [
            ("", "unexpected end of JSON input"),
            (r#"{"peerURLs":["http://a:1"#, "unexpected end of JSON input"),
            ("nul", "invalid character ' ' in literal null (expecting 'l')"),
            ("{}x", "invalid character 'x' after top-level value"),
            ("{}", "no valid URLs given"),
            ("null", "no valid URLs given"),
            (r#"{"peerURLs":[null]}"#, "URL scheme must be http, https, unix, or unixs: "),
            (
                "1",
                "json: cannot unmarshal number into Go value of type \
                 struct { PeerURLs []string \"json:\\\"peerURLs\\\"\" }",
            ),
            (
                r#"{"peerURLs":"x"}"#,
                "json: cannot unmarshal string into Go struct field .peerURLs of type []string",
            ),
            (
                r#"{"peerURLs":[{}]}"#,
                "json: cannot unmarshal object into Go struct field .peerURLs of type string",
            ),
        ] {
            assert_eq!(peer_urls(json.as_bytes()), Err(error.to_owned()), "{json}");
        }
    }
}
