//! Checks of client certificates in addition to the verification of their issuer.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::SystemTime;

use rustls::pki_types::CertificateDer;
use tokio::task::JoinSet;

use super::certificate_info::CertificateInfo;
use super::revocation_list::RevocationList;
use super::tls_info::{TlsInfo, quoted};
use crate::dns::{DnsLookup as _, SrvResolver, SystemDns, names_in_hosts_file};

/// etcd's error text for certificates without an allowed name.
pub(super) const NOT_ALLOWED: &str = "client certificate authentication failed";

/// Checks the certificates of a client, its own first: validity, allowed names and revocation.
/// These can change after the first handshake, so they are also checked when a TLS session is
/// resumed.
pub(super) fn check_client_certificate(
    info: &TlsInfo,
    certs: &[CertificateDer<'_>],
    cert_info: &CertificateInfo,
    revoked: Option<&RevocationList>,
) -> Result<(), String> {
    let now = super::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if !(cert_info.not_before..=cert_info.not_after).contains(&now) {
        return Err("tls: failed to verify certificate: x509: certificate has expired or is not \
                    yet valid"
            .to_owned());
    }
    if !has_allowed_name(info, cert_info) {
        return Err(NOT_ALLOWED.to_owned());
    }
    check_not_revoked(certs, revoked)
}

pub(super) fn check_not_revoked(
    certs: &[CertificateDer<'_>],
    revoked: Option<&RevocationList>,
) -> Result<(), String> {
    let Some(revoked) = revoked else { return Ok(()) };
    for cert in certs {
        let cert_info =
            CertificateInfo::parse(cert).ok_or("tls: failed to parse certificate from client")?;
        if let Some(serial) = revoked.find(&cert_info) {
            return Err(format!("transport: certificate serial {serial} revoked"));
        }
    }
    Ok(())
}

/// Returns whether the certificate has one of the allowed names, or all names are allowed.
pub(super) fn has_allowed_name(info: &TlsInfo, cert_info: &CertificateInfo) -> bool {
    match (info.allowed_cns.as_slice(), info.allowed_hostnames.as_slice()) {
        ([], []) => true,
        ([], hosts) => hosts.iter().any(|host| cert_info.is_valid_for(host)),
        (names, _) => names.contains(&cert_info.common_name),
    }
}

/// Checks that the client connects from an address in its certificate, if the certificate has any
/// addresses or host names. A host name matches if it resolves to the address or the address
/// resolves to it.
pub(super) async fn check_remote_address(
    cert_info: &CertificateInfo,
    remote: SocketAddr,
) -> Result<(), String> {
    let address = remote.ip().to_canonical();
    if (cert_info.ip_addresses.is_empty() && cert_info.dns_names.is_empty())
        || cert_info.ip_addresses.contains(&address)
    {
        return Ok(());
    }
    if cert_info.dns_names.is_empty() {
        let known: Vec<String> = cert_info.ip_addresses.iter().map(IpAddr::to_string).collect();
        let known = known.join(", ");
        return Err(format!("x509: certificate is valid for {known}, not {address}"));
    }
    let names = &cert_info.dns_names;
    let in_hosts_file = names_in_hosts_file(address);
    if has_any_name(names, &in_hosts_file) {
        return Ok(());
    }
    let names_of_address = async {
        match in_hosts_file.is_empty() {
            true => SrvResolver::system().names_of(address).await.unwrap_or_default(),
            // As in Go, the name server does not add to the names in the hosts file.
            false => Vec::new(),
        }
    };
    let addresses_of = |name: String| async move { SystemDns.addresses(&name, 0).await };
    find_by_lookups(names, address, names_of_address, addresses_of).await.map_err(|failure| {
        let (address, names) = (address.to_string(), quoted(names));
        format!("tls: {address:?} does not match any of DNSNames [{names}]{failure}")
    })
}

/// Makes all lookups at once, and succeeds with the first that links the address to one of the
/// names. A certificate often has names that cannot be resolved here, and those must delay nothing.
/// The error is that of the last name whose lookup has failed, in parentheses, or else empty.
async fn find_by_lookups<Lookup>(
    names: &[String],
    address: IpAddr,
    names_of_address: impl Future<Output = Vec<String>>,
    addresses_of: impl Fn(String) -> Lookup,
) -> Result<(), String>
where
    Lookup: Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
{
    if names.contains(&address.to_string()) {
        return Ok(());
    }
    let mut lookups = JoinSet::new();
    for (at, name) in names.iter().enumerate().filter(|(_, name)| can_be_looked_up(name)) {
        let lookup = addresses_of(name.clone());
        lookups.spawn(async move { (at, lookup.await) });
    }
    let mut failures = Vec::new();
    let forward = async {
        while let Some(Ok((at, found))) = lookups.join_next().await {
            match found {
                Ok(found) if found.iter().any(|it| it.ip().to_canonical() == address) => {
                    return true;
                }
                Ok(_) => {}
                Err(error) => failures.push((at, format!(" (lookup {}: {error})", names[at]))),
            }
        }
        false
    };
    let reverse = async { has_any_name(names, &names_of_address.await) };
    tokio::select! {
        true = forward => Ok(()),
        true = reverse => Ok(()),
        else => Err(failures.into_iter().max().map(|(_, text)| text).unwrap_or_default()),
    }
}

/// Returns whether a name is neither a wildcard nor a form of an address. The C library resolves
/// `127.1`, `0x7f000001` and `::ffff:7f00:1` to 127.0.0.1, although no authority would take them
/// for that address.
fn can_be_looked_up(name: &str) -> bool {
    let is_number = |label: &str| match label.strip_prefix("0x") {
        Some(digits) => digits.bytes().all(|byte| byte.is_ascii_hexdigit()),
        None => label.bytes().all(|byte| byte.is_ascii_digit()),
    };
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    name.bytes().all(is_allowed) && !name.to_ascii_lowercase().split('.').all(is_number)
}

/// Returns whether the names of a certificate cover one of the names of a host. As in etcd, a
/// wildcard stands for any number of labels.
fn has_any_name(names: &[String], names_of_host: &[String]) -> bool {
    names.iter().any(|name| match name.strip_prefix('*').filter(|rest| rest.starts_with('.')) {
        Some(suffix) => names_of_host.iter().any(|it| it.ends_with(suffix)),
        None => names_of_host.contains(name),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::*;

    const SILENCE: Duration = Duration::from_secs(30);

    /// Checks a client at 10.0.0.1, whose address has a name in the DNS or else no answer. Returns
    /// the result, and whether it has waited for a lookup without an answer.
    async fn check(names: &str, name_of_address: Option<&str>) -> (Result<(), String>, bool) {
        let names: Vec<_> = names.split(' ').map(str::to_owned).collect();
        let names_of_address = async {
            sleep(if name_of_address.is_some() { Duration::ZERO } else { SILENCE }).await;
            name_of_address.into_iter().map(str::to_owned).collect()
        };
        let addresses_of = |name: String| async move {
            match name.as_str() {
                "right" => Ok(vec![([10, 0, 0, 2], 0).into(), ([10, 0, 0, 1], 0).into()]),
                "stale" => Ok(vec![([10, 0, 0, 2], 0).into()]),
                _ => {
                    sleep(SILENCE).await;
                    Err(io::Error::other("timeout"))
                }
            }
        };
        let start = Instant::now();
        let result =
            find_by_lookups(&names, [10, 0, 0, 1].into(), names_of_address, addresses_of).await;
        (result, start.elapsed() >= SILENCE)
    }

    #[tokio::test(start_paused = true)]
    async fn one_lookup_that_matches_suffices_while_others_have_no_answer() {
        assert_eq!(check("silent stale right", None).await, (Ok(()), false));
        assert_eq!(check("silent stale", Some("stale")).await, (Ok(()), false));
        assert_eq!(check("silent *.test", Some("a.b.test")).await, (Ok(()), false));
    }

    #[tokio::test]
    async fn only_the_usual_form_of_an_address_counts_as_a_name() {
        let address = IpAddr::from([127, 0, 0, 1]);
        let matches = async |name: &str| {
            let addresses_of = |_| async move { Ok(vec![(address, 0).into()]) };
            let names = [name.to_owned()];
            find_by_lookups(&names, address, async { Vec::new() }, addresses_of).await.is_ok()
        };
        for name in ["127.0.0.1", "localhost", "1.member_1.test.", "cafe"] {
            assert!(matches(name).await, "{name}");
        }
        for name in ["127.1", "2130706433", "0X7f.1", "0177.0.0.1", "::ffff:7f00:1", "127.1 a", ""]
        {
            assert!(!matches(name).await, "{name}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_is_refused_if_no_lookup_matches() {
        assert_eq!(check("stale *.test", Some("test")).await, (Err(String::new()), false));
        let failure = " (lookup second: timeout)".to_owned();
        assert_eq!(check("first second stale", None).await, (Err(failure), true));
    }
}
