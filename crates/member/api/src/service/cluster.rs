//! `etcdserverpb.Cluster`: changes and the list of members.

use std::sync::Arc;

use bytes::Bytes;
use pintle_proto::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse, ResponseHeader,
};

use super::{Services, decode, encode};
use crate::error;
use crate::rpc::Caller;
use crate::status::Status;

/// As in etcd, headers of this service have no revision.
fn header(services: &Services) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision: 0, ..services.node.header() })
}

pub(super) async fn member_list(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: MemberListRequest = decode(request)?;
    if request.linearizable {
        services.node.read_barrier().await?;
    }
    services.authorizer.require_user(&caller).await?;
    let members = services.node.membership().list();
    Ok(encode(&MemberListResponse { header: header(&services), members }))
}

pub(super) async fn member_add(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: MemberAddRequest = decode(request)?;
    let urls = peer_urls(&request.peer_urls).ok_or(error::MEMBER_BAD_URLS)?;
    services.authorizer.require_admin(&caller).await?;
    let (member, members) = services.node.membership().add(&urls, request.is_learner).await?;
    if let Some(effects) = &caller.audit {
        effects.lock().added_member = Some(member.id);
    }
    let header = header(&services);
    Ok(encode(&MemberAddResponse { header, member: Some(member), members }))
}

/// Returns the peer URLs of a new member sorted and as Go formats them; `None` if one is invalid.
fn peer_urls(given: &[String]) -> Option<Vec<String>> {
    let mut urls: Vec<_> =
        given.iter().map(|url| pintle_net::Url::parse(url).ok()).collect::<Option<_>>()?;
    urls.sort();
    (!urls.is_empty()).then(|| urls.iter().map(pintle_net::Url::to_string).collect())
}

pub(super) async fn member_remove(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: MemberRemoveRequest = decode(request)?;
    services.authorizer.require_admin(&caller).await?;
    let members = services.node.membership().remove(request.id).await?;
    Ok(encode(&MemberRemoveResponse { header: header(&services), members }))
}

pub(super) async fn member_update(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: MemberUpdateRequest = decode(request)?;
    services.authorizer.require_admin(&caller).await?;
    let members = services.node.membership().update(request.id, &request.peer_urls).await?;
    Ok(encode(&MemberUpdateResponse { header: header(&services), members }))
}

pub(super) async fn member_promote(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: MemberPromoteRequest = decode(request)?;
    services.authorizer.require_admin(&caller).await?;
    let token = caller.credentials.token.or(caller.credentials.authorization);
    let members = services.node.membership().promote(request.id, token).await?;
    Ok(encode(&MemberPromoteResponse { header: header(&services), members }))
}

#[cfg(test)]
mod tests {
    use super::peer_urls;

    fn normalized(urls: &[&str]) -> Option<Vec<String>> {
        peer_urls(&urls.iter().map(|&url| url.to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn peer_urls_must_be_valid_listen_urls() {
        let valid = normalized(&[" https://b:2380", "HTTP://[::1]:2380 ", "unix://a.sock:1"]);
        let expected = ["http://[::1]:2380", "https://b:2380", "unix://a.sock:1"];
        assert_eq!(valid.expect("all URLs are valid"), expected);
        assert_eq!(normalized(&[]), None);
        for url in
            ["", "127.0.0.1:2380", "http://a", "http://a:1/x", "http://a b:1", "http://a%zz:1"]
        {
            assert_eq!(normalized(&["http://b:1", url]), None, "{url}");
        }
    }
}
