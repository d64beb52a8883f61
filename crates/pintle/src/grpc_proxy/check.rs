//! Consistency checks of the flags, in etcd's order and with etcd's error texts.

use pintle_cli::Flags;
use pintle_config::check::{check_tls_versions, tls_version_rank};

/// Returns the first error in the flags.
pub(super) fn check(flags: &Flags) -> Result<(), String> {
    let (prefix, ttl) = (flags.text("resolver-prefix"), flags.int("resolver-ttl"));
    if !prefix.is_empty() && ttl < 1 {
        return Err(format!("invalid resolver-ttl {ttl}"));
    }
    if prefix.is_empty() && ttl > 0 {
        return Err(format!("invalid resolver-prefix {prefix:?}"));
    }
    if !prefix.is_empty() && flags.text("advertise-client-url").is_empty() {
        return Err("invalid advertise-client-url \"\"".to_owned());
    }
    if flags.bool("auto-tls") && flags.uint("self-signed-cert-validity") == 0 {
        return Err("selfSignedCertValidity is invalid,it should be greater than 0".to_owned());
    }
    let (min, max) = (flags.text("tls-min-version"), flags.text("tls-max-version"));
    for (name, version) in [("tls-min-version", min), ("tls-max-version", max)] {
        tls_version_rank(version).map_err(|error| format!("{name} is invalid: {error}"))?;
    }
    let suites = flags.list("listen-cipher-suites");
    check_tls_versions(min, max, !suites.is_empty()).map_err(|error| error.to_string())?;
    pintle_net::unsupported_cipher_suites(suites).map_err(|error| error.to_string())?;
    check_message_sizes(flags)?;
    check_unsupported(flags)
}

fn check_message_sizes(flags: &Flags) -> Result<(), String> {
    let (sent, taken) = (flags.int("max-send-bytes"), flags.int("max-recv-bytes"));
    if taken > 0 && sent > taken {
        return Err(format!(
            "gRPC message recv limit ({taken} bytes) must be greater than send limit ({sent} bytes)"
        ));
    }
    Ok(())
}

/// Refuses flags whose feature pintle does not have, so that nobody relies on it.
fn check_unsupported(flags: &Flags) -> Result<(), String> {
    let unsupported = [
        ("experimental-leasing-prefix", !flags.text("experimental-leasing-prefix").is_empty()),
        ("experimental-enable-grpc-logging", flags.bool("experimental-enable-grpc-logging")),
    ];
    match unsupported.iter().find(|(_, is_set)| *is_set) {
        Some((name, _)) => Err(format!("--{name} is not supported by pintle; remove it")),
        None => Ok(()),
    }
}
