//! Guarantee: no environment variable sends a command with a named context to another cluster.
//!
//! Cluster IDs cannot decide this: clusters with the same configuration have the same one, and
//! asking for it would send the context's password to the other cluster.
//!
//! An endpoint passes if it is one of the context's in any spelling, or a client URL in a member
//! list that also has an endpoint of the context. Either both of these are loopback addresses, or
//! neither is.

use pintle_client::{endpoint_url, split_endpoints};
use pintle_proto::etcdserverpb::MemberListRequest;

use crate::contexts::{AppliedContext, text_of};
use crate::environment::variable_name;
use crate::settings::Settings;
use crate::{Context, Error, srv_endpoints};

/// Fails if a variable has set an endpoint that is neither one of the context nor a client URL of
/// a member of its cluster. A context without an address fits any cluster.
pub(crate) async fn check_variables(
    context: &mut Context,
    applied: &AppliedContext,
    settings: &Settings,
) -> Result<(), Error> {
    let Some(variable) = address_variable(context) else { return Ok(()) };
    let stored = |name: &str| applied.settings.get(name).map(text_of).unwrap_or_default();
    let (list, domain) = (stored("endpoints"), stored("discovery-srv"));
    if list.is_empty() && domain.is_empty() {
        return Ok(());
    }
    let (service, insecure) =
        (stored("discovery-srv-name"), context.flags().bool("insecure-discovery"));
    let mut known = srv_endpoints::find(context, &domain, &service, insecure).await?;
    if known.is_empty() {
        known = split_endpoints(&[list]);
    }
    if find_outside(&settings.endpoints, &known, &[]).is_none() {
        return Ok(());
    }
    let (advertised, reason) = match client_urls(context, settings, &known).await {
        Ok(urls) => (urls, String::new()),
        Err(error) => (Vec::new(), format!(", whose members cannot be listed ({error})")),
    };
    match find_outside(&settings.endpoints, &known, &advertised) {
        None => Ok(()),
        Some(endpoint) => Err(Error::failed(format!(
            "{variable} points to {endpoint}, which is not an endpoint of {}{reason}: unset \
             {variable}, or add the endpoint to the context if it belongs to that cluster",
            applied.source
        ))),
    }
}

/// Returns the variable that the endpoints come from, if any. SRV records win over a list.
fn address_variable(context: &Context) -> Option<String> {
    let flags: &[&str] = match context.flags().text("discovery-srv") {
        "" => &["endpoints"],
        _ => &["discovery-srv", "discovery-srv-name", "endpoints"],
    };
    flags.iter().copied().map(variable_name).find(|name| context.variable(name).is_some())
}

/// Returns the client URLs of all members of a cluster. It needs no leader.
async fn client_urls(
    context: &Context,
    settings: &Settings,
    endpoints: &[String],
) -> Result<Vec<String>, Error> {
    let client = settings.client(endpoints)?.with_deadline(context.deadline());
    let request = MemberListRequest { linearizable: false };
    let reply = client.read(&request).await?;
    Ok(reply.members.into_iter().flat_map(|member| member.client_urls).collect())
}

/// Returns the first endpoint that is neither a stored nor an advertised one.
///
/// An advertised URL may mean another server here: the cluster may be behind a tunnel, and remote
/// members often advertise `localhost`. So it counts only if a stored endpoint is advertised too,
/// and both are local or both are not.
fn find_outside<'a>(
    endpoints: &'a [String],
    stored: &[String],
    advertised: &[String],
) -> Option<&'a String> {
    let addresses = |list: &[String]| list.iter().map(|it| Address::of(it)).collect::<Vec<_>>();
    let (stored, advertised) = (addresses(stored), addresses(advertised));
    endpoints.iter().find(|endpoint| {
        let address = Address::of(endpoint);
        let confirms = |it: &Address| it.is_local == address.is_local && advertised.contains(it);
        let is_member = advertised.contains(&address) && stored.iter().any(confirms);
        !is_member && !stored.contains(&address)
    })
}

/// An endpoint in a form that is the same for all its spellings.
#[derive(Debug, PartialEq, Eq)]
struct Address {
    text: String,
    /// It means a different server on each machine.
    is_local: bool,
}

impl Address {
    fn of(endpoint: &str) -> Address {
        let url = match endpoint_url(endpoint) {
            Err(_) => return Address { text: endpoint.to_owned(), is_local: false },
            Ok(url) if url.scheme().is_unix() => {
                return Address { text: format!("unix:{}", url.address()), is_local: true };
            }
            Ok(url) => url,
        };
        let host = url.hostname().to_ascii_lowercase();
        let host = if host == "localhost" { "127.0.0.1" } else { &host };
        let is_local = host
            .parse::<std::net::IpAddr>()
            .is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified());
        Address { text: format!("{host}:{}", url.port()), is_local }
    }
}

#[cfg(test)]
mod tests {
    use super::{find_outside, split_endpoints};

    #[test]
    fn endpoints_must_be_stored_or_advertised_in_the_same_network() {
        for (variable, stored, advertised, outside) in [
            ("https://B:1/", "a:1,b:1", "", None),
            (":1", "http://localhost:1", "", None),
            ("a:1,a:2", "a:1", "", Some("a:2")),
            ("unix://a:1", "a:1", "", Some("unix://a:1")),
            ("b:1", "a:1", "http://a:1,http://b:1", None),
            (":2", ":1", "http://localhost:1,http://localhost:2", None),
            ("b:1", "tunnel:1", "http://a:1,http://b:1", Some("b:1")),
            (":1", "a:1", "http://a:1,http://localhost:1", Some(":1")),
            (":1", ":2", "http://localhost:1", Some(":1")),
        ] {
            let lists = [variable, stored, advertised].map(|list| split_endpoints(&[list]));
            let found = find_outside(&lists[0], &lists[1], &lists[2]);
            assert_eq!(found.map(String::as_str), outside, "{lists:?}");
        }
    }
}
