//! Refuses settings that ask for a protection which the member would not have.
//!
//! The guarantee: if a flag, variable or key asks for a check of certificates on a TLS listener,
//! for the key of the backups or for the audit log, then the member has that or does not start.
//!
//! Only the resulting settings are judged. So it does not matter why a setting is ignored, and one
//! that another setting makes up for stops nothing.
//!
//! | mistake | example |
//! |---|---|
//! | an old or misspelt name | `ETCD_CA_FILE`, `backup-keyfile` |
//! | a flag or variable that the config file replaces | `--client-cert-auth` with a config file |
//! | a flag that becomes the value of another | `--name $UNSET --client-cert-auth` |
//! | a key that is not read | outside of its section, in a repeated one, in a second document |
//! | a check beside a generated certificate | `--peer-client-cert-auth` with `--peer-auto-tls` |
//! | a list, while callers need no certificate | `--client-crl-file` alone |
//!
//! An empty or false value never stops a start. Settings for certificates do not count while all
//! their URLs use `http`, and a key does not count without `--backup-url`.

use pintle_net::TlsInfo;

use crate::member::{backups, tls};
use crate::options::mentions::CLIENT_ALLOWED_CN;
use crate::options::{Finding, Settings, Source, ValueKind, advice, find};

#[derive(Clone, Copy)]
enum Protection {
    Certificates(Side, Check),
    BackupKey,
    AuditLog,
}

#[derive(Clone, Copy)]
enum Side {
    Clients,
    Peers,
}

/// The demand on the certificate of a caller.
#[derive(Clone, Copy, PartialEq)]
enum Check {
    Required,
    /// Without a file of authorities, any public one would be trusted.
    Authority,
    CommonName,
    Hostname,
    Revocation,
}

use Check::{Authority, CommonName, Hostname, Required, Revocation};
use Protection::{AuditLog, BackupKey, Certificates};
use Side::{Clients, Peers};

/// The options that ask for a protection.
const PROTECTIONS: [(&str, Protection); 12] = [
    ("client-cert-auth", Certificates(Clients, Required)),
    ("trusted-ca-file", Certificates(Clients, Authority)),
    (CLIENT_ALLOWED_CN, Certificates(Clients, CommonName)),
    ("client-cert-allowed-hostname", Certificates(Clients, Hostname)),
    ("client-crl-file", Certificates(Clients, Revocation)),
    ("peer-client-cert-auth", Certificates(Peers, Required)),
    ("peer-trusted-ca-file", Certificates(Peers, Authority)),
    ("peer-cert-allowed-cn", Certificates(Peers, CommonName)),
    ("peer-cert-allowed-hostname", Certificates(Peers, Hostname)),
    ("peer-crl-file", Certificates(Peers, Revocation)),
    ("backup-key-file", BackupKey),
    ("audit-log", AuditLog),
];

/// The state of a protection in the resulting settings.
enum State {
    /// It is in effect, or there is nothing that it would protect.
    Met,
    /// Its option is not set.
    Unset,
    /// Its option is set, and has no effect.
    Disabled { reason: String, remedy: String },
}

/// Returns an error for each setting whose protection is not in effect.
pub(super) fn problems(settings: &Settings) -> Vec<Finding> {
    let mut problems = Vec::new();
    for (option, protection) in PROTECTIONS {
        let problem = |name: &str, line, reason: &str, remedy: &str| {
            let text = format!("{name} asks for {}, but is ignored: {reason}", protection.name());
            let advice = format!("{remedy}; to run without this protection, remove {name}");
            Finding::new(text).at_line(line).with_advice(Some(advice))
        };
        let mut mentions = settings.mentions.iter().filter(|mention| mention.option == option);
        match protection.state(settings) {
            State::Met => {}
            State::Unset => problems.extend(mentions.map(|mention| {
                problem(&mention.name, mention.line, mention.reason, &how_to_set(settings, option))
            })),
            State::Disabled { reason, remedy } => {
                let name = written_name(settings, option);
                let line = mentions.rfind(|it| it.name.eq_ignore_ascii_case(&name));
                problems.push(problem(&name, line.and_then(|it| it.line), &reason, &remedy));
            }
        }
    }
    problems
}

impl Protection {
    fn name(self) -> &'static str {
        match self {
            Certificates(Clients, _) => "a check of the clients' certificates",
            Certificates(Peers, _) => "a check of the members' certificates",
            BackupKey => "encrypted backups",
            AuditLog => "an audit log",
        }
    }

    fn state(self, settings: &Settings) -> State {
        let is_met = match self {
            Certificates(side, check) => return certificate_state(settings, side, check),
            BackupKey => {
                let has_target = backups::urls(settings).is_ok_and(|urls| !urls.is_empty());
                !has_target || !settings.path("backup-key-file").is_empty()
            }
            AuditLog => !settings.path("audit-log").is_empty(),
        };
        if is_met { State::Met } else { State::Unset }
    }
}

fn certificate_state(settings: &Settings, side: Side, check: Check) -> State {
    let tls = tls::tls(settings);
    let (info, is_auto, prefix, listeners): (_, _, _, &[_]) = match side {
        Clients => {
            let urls = &["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"];
            (&tls.client, tls.client_auto, "", urls)
        }
        Peers => (&tls.peer, tls.peer_auto, "peer-", &["listen-peer-urls"]),
    };
    let mut urls = listeners.iter().flat_map(|name| settings.urls(name));
    if !urls.any(|url| url.scheme().is_secure()) {
        return State::Met;
    }
    let is_generated = is_auto && info.is_empty();
    let asks_callers = Required.is_set(info) || Authority.is_set(info);
    let is_provided = match check {
        Required => true,
        // The two lists exclude each other.
        CommonName | Hostname => CommonName.is_set(info) || Hostname.is_set(info),
        Authority | Revocation => check.is_set(info),
    };
    if is_provided && asks_callers && !is_generated {
        return State::Met;
    }
    if !check.is_set(info) {
        return State::Unset;
    }
    let name = |option: &str| written_name(settings, &format!("{prefix}{option}"));
    if is_generated {
        let (auto, cert, key) = (name("auto-tls"), name("cert-file"), name("key-file"));
        let remedy = format!("set {cert} and {key} instead of {auto}");
        return State::Disabled { reason: format!("{auto} checks no certificates"), remedy };
    }
    let remedy = how_to_set(settings, &format!("{prefix}trusted-ca-file"));
    State::Disabled { reason: "callers need no certificate".to_owned(), remedy }
}

impl Check {
    fn is_set(self, info: &TlsInfo) -> bool {
        match self {
            Required => info.client_cert_auth,
            Authority => !info.trusted_ca_file.is_empty(),
            CommonName => !info.allowed_cns.is_empty(),
            Hostname => !info.allowed_hostnames.is_empty(),
            Revocation => !info.crl_file.is_empty(),
        }
    }
}

/// Returns the flag, variable or key with which an option is set, or can be.
fn written_name(settings: &Settings, option: &str) -> String {
    let Some(row) = find(option) else { return "client-transport-security.allowed-cn".to_owned() };
    match settings.source(option) {
        _ if settings.path.is_some() => row.key().unwrap_or_default(),
        Source::Environment => row.variable(),
        _ => format!("--{option}"),
    }
}

/// Returns the setting that works. It has no value of the user's, which might be a key.
fn how_to_set(settings: &Settings, option: &str) -> String {
    let Some(row) = find(option) else {
        return "write client-transport-security: {allowed-cn: [NAME]} in a config file".to_owned();
    };
    let text = |source| {
        let value = match row.kind {
            ValueKind::Bool => "true",
            ValueKind::Path => "FILE",
            _ => "NAME",
        };
        advice::setting_text(row, Some(value), source)
    };
    match settings.path {
        Some(_) => format!("write {} in the config file", text(Source::File)),
        None => format!("set {} or {}", text(Source::Flag), text(Source::Environment)),
    }
}

#[cfg(test)]
mod tests;
