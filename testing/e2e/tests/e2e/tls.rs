//! TLS for clients and between members, and the reload of certificates.

mod clients;
mod kinds;
mod peers;
mod reload;
mod server_names;

use std::path::Path;
use std::process::Command;

use pintle_e2e::{CertificateAuthority, CommandOutput, Member, RunningCommand, TempDir};

use crate::timing::{ETCDCTL_TIMEOUTS, TIMEOUT};

/// Returns an authority with a server and a client certificate. Members read its certificate from
/// `trusted.crt`, which clients do not use.
fn authority(folder: &Path) -> CertificateAuthority {
    let authority = CertificateAuthority::new(&folder.join("certs")).unwrap();
    authority.issue("server", 10).unwrap();
    authority.issue("client", 11).unwrap();
    std::fs::write(authority.file("trusted.crt"), authority.pem()).unwrap();
    authority
}

/// Returns flags for a member that requires client certificates.
fn client_flags(authority: &CertificateAuthority) -> Vec<String> {
    let file = |name| authority.file(name).display().to_string();
    vec![
        format!("--cert-file={}", file("server.crt")),
        format!("--key-file={}", file("server.key")),
        format!("--trusted-ca-file={}", file("trusted.crt")),
        format!("--client-crl-file={}", file("crl.der")),
        "--client-cert-auth".to_owned(),
        "--unsafe-no-fsync".to_owned(),
    ]
}

fn as_strs(flags: &[String]) -> Vec<&str> {
    flags.iter().map(String::as_str).collect()
}

/// Returns an etcdctl command over TLS, with this client certificate or none.
fn etcdctl_command(
    etcdctl: &Path,
    member: &Member,
    authority: &CertificateAuthority,
    name: Option<&str>,
) -> Command {
    let mut command = Command::new(etcdctl);
    command.env("ETCDCTL_API", "3");
    command.arg(format!("--endpoints=https://{}", member.endpoint()));
    command.arg(format!("--cacert={}", authority.file("ca.crt").display()));
    command.args(ETCDCTL_TIMEOUTS);
    if let Some(name) = name {
        command.arg(format!("--cert={}", authority.file(&format!("{name}.crt")).display()));
        command.arg(format!("--key={}", authority.file(&format!("{name}.key")).display()));
    }
    command
}

/// Runs an [`etcdctl_command`] until it ends.
fn run_etcdctl(
    etcdctl: &Path,
    member: &Member,
    authority: &CertificateAuthority,
    name: Option<&str>,
    words: &[&str],
) -> CommandOutput {
    let mut command = etcdctl_command(etcdctl, member, authority, name);
    let output_dir = TempDir::new("etcdctl");
    pintle_e2e::run(command.args(words), "", output_dir.path()).unwrap()
}

/// Asserts that the member rejects the connection of an [`etcdctl_command`], and logs this reason.
/// etcdctl is then killed, since it would connect again until its time limit.
fn assert_rejected(
    etcdctl: &Path,
    member: &Member,
    authority: &CertificateAuthority,
    name: Option<&str>,
    reason: &str,
) {
    let is_rejection =
        |line: &&str| line.contains("rejected connection on client") && line.contains(reason);
    let rejections = || member.log().lines().filter(is_rejection).count();
    let before = rejections();
    let mut command = etcdctl_command(etcdctl, member, authority, name);
    let output_dir = TempDir::new("etcdctl");
    let put =
        RunningCommand::start(command.args(["put", "a", "x"]), "", output_dir.path()).unwrap();
    let is_logged = pintle_e2e::wait_until(TIMEOUT, || (rejections() > before).then_some(()));
    assert_eq!(put.stdout(), "", "{} accepts {name:?}", member.name());
    assert!(is_logged.is_some(), "{} has not logged {reason:?}", member.name());
}
