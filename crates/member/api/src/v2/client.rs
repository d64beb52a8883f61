//! Authentication of the clients of the v2 API, which has users of its own.

use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::request;
use pintle_proto::json::{Alphabet, decode_base64};
use pintle_v2store::Reader;
use pintle_v2store::auth::{self, Authentication, Client, Credentials};

use crate::audit::AuditedUser;
use crate::auth::Auth;
use crate::connection_info::ConnectionInfo;
use crate::status::Status;

const SCHEME: &str = "Basic ";

/// Finds the client of a request by its user name and password, or by its certificate, also for the
/// audit log. Fails only if the member is too busy to check a password.
pub(super) async fn authenticate(
    auth: &Auth,
    reader: &Reader,
    request: &request::Parts,
) -> Result<Client, Status> {
    let client = find_client(auth, reader, request).await?;
    if let (Client::User(user), Some(audited)) = (&client, request.extensions.get::<AuditedUser>())
    {
        audited.set(user.name());
    }
    Ok(client)
}

async fn find_client(
    auth: &Auth,
    reader: &Reader,
    request: &request::Parts,
) -> Result<Client, Status> {
    let header = request.headers.get(AUTHORIZATION).map(http::HeaderValue::as_bytes);
    let basic = header.and_then(parse_basic);
    let info = request.extensions.get::<ConnectionInfo>();
    let common_name = info.and_then(|info| info.common_name.as_deref());
    let common_name = common_name.filter(|_| auth.client_cert_auth);
    let credentials = match (&basic, header.unwrap_or_default()) {
        (Some((name, _)), _) => Credentials::Basic(name),
        (None, b"") => Credentials::CommonNames(common_name.as_slice()),
        (None, _) => Credentials::Invalid,
    };
    let check = match auth::authenticate(reader, credentials) {
        Authentication::Done(client) => return Ok(client),
        Authentication::Password(check) => check,
    };
    let password = basic.map(|(_, password)| password).unwrap_or_default();
    let hash = Bytes::copy_from_slice(check.hash().as_bytes());
    // The hash has a random part. So there is no need for a revision that changes with it.
    let is_right = auth.passwords.verify(check.user_name(), hash, 0, &password).await?;
    Ok(check.finish(is_right))
}

/// Returns user name and password. Those of users are valid UTF-8, because they come from JSON.
fn parse_basic(header: &[u8]) -> Option<(String, String)> {
    let (scheme, encoded) = header.split_at_checked(SCHEME.len())?;
    if !scheme.eq_ignore_ascii_case(SCHEME.as_bytes()) {
        return None;
    }
    let mut decoded = Vec::new();
    decode_base64(encoded, Alphabet::Standard, true, &mut decoded).ok()?;
    let mut name = String::from_utf8(decoded).ok()?;
    let password = name.split_off(name.find(':')?);
    Some((name, password[1..].to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_name_and_password_are_decoded() {
        let parse = |header: &str| parse_basic(header.as_bytes());
        let user = |name: &str, password: &str| Some((name.to_owned(), password.to_owned()));
        assert_eq!(parse("Basic dTpwOnE="), user("u", "p:q"));
        assert_eq!(parse("bASIC Og=="), user("", ""));
        for invalid in ["Basic", "Basic ", "Basic dQ==", "Basic dTpw=", "Basic /zo=", "Bearer Og=="]
        {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}
