//! Certificates that expire soon or lack a name, and TLS files that are not in use.

use std::cmp::Reverse;

use data_encoding::HEXUPPER;
use pintle_net::{CertificateInfo, OutdatedReason, Url, needs_renewal};
use pintle_print::finding::Finding;
use pintle_proto::pintlepb::{ClientCertificate, ReportResponse};

use crate::Cluster;

/// Certificates that are valid for less time should be renewed, in days.
const MIN_DAYS: i64 = 30;
/// The number of clients that a finding names.
const LISTED_CLIENTS: usize = 10;

/// Returns the findings about all certificates.
pub(crate) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let mut findings = Vec::new();
    for state in &cluster.endpoints {
        let Some(certificate) = &state.certificate else { continue };
        let owner = cluster.title(state);
        findings.extend(expiry(&owner, certificate, cluster.now));
        let member = cluster.members().iter().find(|it| Some(it.id) == state.member_id);
        let urls = member.map_or(&[][..], |member| &member.client_urls);
        findings.extend(missing_name(&owner, certificate, urls));
    }
    for state in &cluster.endpoints {
        for reason in OutdatedReason::ALL {
            let label = ("reason", reason.label());
            let files = state.metrics.labels_where("pintle_tls_file_outdated", "file", label);
            findings.extend(files.iter().map(|file| outdated(&cluster.title(state), file, reason)));
        }
    }
    for (url, certificate) in &cluster.peer_certificates {
        let owner = format!("the peer URL {url}");
        findings.extend(expiry(&owner, certificate, cluster.now));
        findings.extend(missing_name(&owner, certificate, std::slice::from_ref(url)));
    }
    if let Some(certificate) = &cluster.client_certificate {
        findings.extend(expiry("--cert", certificate, cluster.now));
    }
    findings.extend(expiring_clients(cluster));
    findings
}

/// Returns the certificates of clients that the members have seen, each once. A certificate has
/// connections if it has any at some member.
pub fn certificates_in_use<'a>(
    reports: impl Iterator<Item = &'a ReportResponse>,
) -> Vec<&'a ClientCertificate> {
    let mut all = Vec::from_iter(reports.flat_map(|report| &report.certificates));
    all.sort_by_key(|it| (&it.name, &it.issuer, &it.serial, Reverse(it.connections)));
    all.dedup_by_key(|it| (&it.name, &it.issuer, &it.serial));
    all
}

/// Finds the certificates of clients that expire soon. Those for which the alert does not fire
/// are young or short-lived, so they get no warning.
fn expiring_clients(cluster: &Cluster) -> Vec<Finding> {
    let mut expiring = certificates_in_use(cluster.endpoints.iter().flat_map(|it| &it.report));
    let own_serial = cluster.client_certificate.as_ref().map(|own| own.serial.as_slice());
    expiring.retain(|it| days_until(it.not_after, cluster.now) < MIN_DAYS);
    expiring.retain(|it| Some(&*it.serial) != own_serial);
    expiring.sort_by_key(|it| it.not_after);
    let (due, short_lived): (Vec<_>, Vec<_>) = expiring
        .into_iter()
        .partition(|it| needs_renewal(it.not_before, it.not_after, cluster.now));
    let remedy =
        "renew them, and let the clients connect again. This warning ends ten minutes later";
    let warning = describe_clients(&due, cluster.now).map(|list| {
        Finding::warning(format!("certificates of clients need a renewal: {list}"), remedy)
    });
    let info = describe_clients(&short_lived, cluster.now)
        .map(|list| Finding::info(format!("clients have certificates with a short life: {list}")));
    warning.into_iter().chain(info).collect()
}

/// Names the first of these certificates, if there are any.
fn describe_clients(certificates: &[&ClientCertificate], now: i64) -> Option<String> {
    let describe = |it: &&ClientCertificate| {
        let end = match days_until(it.not_after, now) {
            ..0 => "has expired".to_owned(),
            0 | 1 => "expires within two days".to_owned(),
            days => format!("expires in {days} days"),
        };
        // The certificate of a client of the gateway has no name.
        let serial = HEXUPPER.encode(&it.serial);
        let name = match it.name.as_str() {
            "" => format!("the serial number {serial}"),
            name => format!("{name:?}"),
        };
        format!("{name} at {} from the issuer {:?} {end}", it.address, it.issuer)
    };
    let mut list = Vec::from_iter(certificates.iter().take(LISTED_CLIENTS).map(describe));
    if certificates.len() > list.len() {
        list.push(format!("and {} more", certificates.len() - list.len()));
    }
    (!list.is_empty()).then(|| list.join(", "))
}

fn days_until(end: i64, now: i64) -> i64 {
    end.saturating_sub(now).div_euclid(86_400)
}

fn outdated(member: &str, file: &str, reason: OutdatedReason) -> Finding {
    let previous = |cause| format!("{member} uses the previous content of {file}, since {cause}");
    let repair = "correct the file, or the member will not start again. Its log has the details";
    match reason {
        OutdatedReason::InvalidPair => Finding::warning(
            previous("the certificate or its key is invalid, or they do not match"),
            repair,
        ),
        OutdatedReason::InvalidAuthorities => {
            Finding::warning(previous("the file is unreadable or invalid"), repair)
        }
        OutdatedReason::InvalidRevocationList => Finding::error(
            format!("{member} refuses all certificates, since {file} is unreadable or invalid"),
            repair,
        ),
        OutdatedReason::UnknownAuthority => Finding::warning(
            previous("the new certificate is from an unknown authority"),
            "add the authority to --peer-trusted-ca-file on all members before you restart one",
        ),
        OutdatedReason::KeptAuthority => Finding::warning(
            format!(
                "{member} trusts an authority that has left {file}, since its certificates may \
                 still be in use"
            ),
            "replace them on all members and clients. Then restart the member to withdraw it",
        ),
    }
}

fn expiry(owner: &str, certificate: &CertificateInfo, now: i64) -> Option<Finding> {
    let days = days_until(certificate.not_after, now);
    let end = jiff::Timestamp::from_second(certificate.not_after).ok()?;
    let remedy = "renew it. Members read the new file without a restart";
    if certificate.not_after < now {
        let text = format!("the certificate of {owner} has expired at {end}");
        return Some(Finding::error(text, remedy));
    }
    let text = format!("the certificate of {owner} expires in {days} days, at {end}");
    (days < MIN_DAYS).then(|| Finding::warning(text, remedy))
}

/// Finds a host of the URLs for which the certificate is not valid.
fn missing_name(owner: &str, certificate: &CertificateInfo, urls: &[String]) -> Option<Finding> {
    let hosts = urls.iter().filter(|url| url.starts_with("https:"));
    let hosts = hosts.filter_map(|url| Some(Url::parse(url).ok()?.hostname().to_owned()));
    let missing: Vec<_> = hosts.filter(|host| !certificate.is_valid_for(host)).collect();
    if missing.is_empty() {
        return None;
    }
    let missing = missing.join(", ");
    let text =
        format!("the certificate of {owner} is not valid for {missing}, where clients connect");
    Some(Finding::error(text, format!("issue one with the subject alternative name {missing}")))
}
