//! The flags of `v2-migration start`. Their names are those of `etcdctl make-mirror`.

use std::time::Duration;

use pintle_cli::{Command, FlagKind, Flags, flag};
use pintle_client::{DialOptions, HttpClient, HttpOptions, Options, User};
use pintle_mirror::v2::Failure;
use pintle_net::{ClientTls, Proxies, TlsInfo};

/// The command `v2-migration start`.
pub const COMMAND: Command = Command {
    group: "v2-migration",
    name: "start",
    short: "Copies the keys of the v2 API to v3 keys, and follows their changes",
    flags: &[
        flag(
            "cacert",
            FlagKind::Path,
            "",
            "file with the CAs that may sign the source's certificate",
        ),
        flag("cert", FlagKind::Path, "", "file with the client certificate for the source"),
        flag(
            "dest-cacert",
            FlagKind::Path,
            "",
            "file with the CAs that may sign the destination's certificate",
        ),
        flag(
            "dest-cert",
            FlagKind::Path,
            "",
            "file with the client certificate for the destination",
        ),
        flag(
            "dest-endpoints",
            FlagKind::List,
            "",
            "comma separated endpoints of the cluster for the v3 keys (default: --endpoints)",
        ),
        flag(
            "dest-insecure-skip-tls-verify",
            FlagKind::Bool,
            "",
            "skip verification of the destination's certificate",
        ),
        flag("dest-key", FlagKind::Path, "", "file with the private key of --dest-cert"),
        flag(
            "dest-prefix",
            FlagKind::Text,
            "",
            "prefix of the v3 keys: with /old, the v2 key /a becomes /old/a",
        ),
        flag(
            "dest-user",
            FlagKind::Text,
            "",
            "name[:password] of the v3 user; the password can also be in $PINTLE_DEST_PASSWORD",
        ),
        flag("dry-run", FlagKind::Bool, "", "show what would be copied, and write nothing"),
        flag(
            "endpoints",
            FlagKind::List,
            "127.0.0.1:2379",
            "comma separated endpoints of the cluster with the v2 keys",
        ),
        flag(
            "finish",
            FlagKind::Bool,
            "",
            "copy the last changes, compare all keys and end the migration",
        ),
        flag(
            "insecure-skip-tls-verify",
            FlagKind::Bool,
            "",
            "skip verification of the source's certificate",
        ),
        flag("key", FlagKind::Path, "", "file with the private key of --cert"),
        flag("prefix", FlagKind::Text, "/", "the v2 directory to copy"),
        flag(
            "quiet-time",
            FlagKind::Time,
            "10s",
            "time without writes to the v2 keys that --finish requires",
        ),
        flag(
            "resync",
            FlagKind::Bool,
            "",
            "overwrite and delete copies even if the source was wiped or restored",
        ),
        flag("skip-hidden", FlagKind::Bool, "", "let --finish succeed without hidden keys"),
        flag(
            "user",
            FlagKind::Text,
            "",
            "name[:password] of the v2 user; the password can also be in $PINTLE_PASSWORD",
        ),
    ],
};

const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for a request to the destination.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the client for the v2 keys.
pub(super) fn source_client(flags: &Flags) -> Result<HttpClient, Failure> {
    let options = HttpOptions {
        tls: tls(flags, "", &[])?,
        user: user(flags.text("user"), "PINTLE_PASSWORD"),
    };
    Ok(HttpClient::new(flags.list("endpoints").to_vec(), options)?)
}

/// Returns the options of the client for the v3 keys.
pub(super) fn target_options(flags: &Flags) -> Result<Options, Failure> {
    let endpoints = match flags.list("dest-endpoints") {
        [] => flags.list("endpoints"),
        endpoints => endpoints,
    };
    Ok(Options {
        endpoints: pintle_client::split_endpoints(endpoints),
        dial_timeout: DIAL_TIMEOUT,
        request_timeout: REQUEST_TIMEOUT,
        keepalive_time: Duration::ZERO,
        keepalive_timeout: Duration::ZERO,
        user: user(flags.text("dest-user"), "PINTLE_DEST_PASSWORD"),
        tls: tls(flags, "dest-", &["h2"])?,
    })
}

/// Returns the TLS settings from the flags with a prefix.
fn tls(flags: &Flags, prefix: &str, protocols: &[&str]) -> Result<DialOptions, Failure> {
    let path = |name: &str| flags.path(&format!("{prefix}{name}")).to_owned();
    let info = TlsInfo {
        cert_file: path("cert"),
        key_file: path("key"),
        trusted_ca_file: path("cacert"),
        insecure_skip_verify: flags.bool(&format!("{prefix}insecure-skip-tls-verify")),
        ..TlsInfo::default()
    };
    let by_default = info != TlsInfo::default();
    let client = ClientTls::new(&info, protocols);
    let client = client.map_err(|error| Failure::Refused(error.to_string()))?;
    let proxies = if protocols == ["h2"] { Proxies::for_grpc() } else { Proxies::for_http() };
    Ok(DialOptions { client: Some(client), by_default, proxies, remote_address: None })
}

/// Parses `name:password`. Without a password, it is taken from an environment variable, which
/// other users of the machine cannot see.
fn user(text: &str, variable: &str) -> Option<User> {
    let (name, password) = match text.split_once(':') {
        Some((name, password)) => (name, password.to_owned()),
        None => (text, std::env::var(variable).unwrap_or_default()),
    };
    let name = name.to_owned();
    (!name.is_empty()).then_some(User { name, password })
}

#[cfg(test)]
mod tests {
    use super::COMMAND;

    #[test]
    fn flags_are_sorted_and_have_valid_defaults() {
        assert!(matches!(COMMAND.parse(&[]), Ok(Some(_))));
        assert!(COMMAND.flags.is_sorted_by_key(|flag| flag.name));
    }
}
