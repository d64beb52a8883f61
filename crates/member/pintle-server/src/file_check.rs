//! Loads the files that the options name, without starting a member or writing anything.
//!
//! Guarantee: a file that passes here does not prevent the start. Each entry calls the function
//! with which the start loads that file. The test `check_config` of the crate `e2e` compares the
//! two for every option that is a path. The member's data is left to `pintle utl check`.

use std::collections::HashSet;

use pintle_config::MemberConfig;

use crate::certificates::{TlsSide, existing_tls_info};
use crate::{audit_log, bootstrap, listeners, start};

/// Returns the errors with which a start would end because of a file.
pub fn file_problems(config: &MemberConfig) -> Vec<String> {
    let errors = [
        text(start::check_storage(config)),
        text(start::open_quota_file(config)),
        text(config.auth.token_options().and_then(|options| options.check())),
        text(load_tls_files(config, TlsSide::Peer)),
        text(load_tls_files(config, TlsSide::Client)),
        text(bootstrap::check_discovery_files(config)).filter(|_| !start::has_wal(config)),
        text(check_socket_paths(config)),
        text(audit_log::check(config)),
        #[cfg(feature = "console")]
        config.http.console.then(|| crate::console_thread::connector(config)).and_then(text),
    ];
    // Several options may name the same file.
    let mut seen = HashSet::new();
    errors.into_iter().flatten().filter(|error| seen.insert(error.clone())).collect()
}

fn text<T>(result: Result<T, impl std::fmt::Display>) -> Option<String> {
    result.err().map(|error| format!("{error:#}"))
}

fn check_socket_paths(config: &MemberConfig) -> Result<(), pintle_net::BindError> {
    let pintle_config::Listen { peer, client, client_http, metrics, .. } = &config.listen;
    [peer, client, client_http, metrics]
        .into_iter()
        .flatten()
        .try_for_each(pintle_net::BoundSocket::check_path)
}

fn load_tls_files(config: &MemberConfig, side: TlsSide) -> anyhow::Result<()> {
    let Some(info) = existing_tls_info(config, side)? else { return Ok(()) };
    // `Listen::check` reports a listener without a certificate.
    if !info.is_empty() {
        listeners::load_certificates(&config.listen, &info, side)?;
    }
    if side == TlsSide::Peer {
        start::peer_dialer(config, None, &info)?;
    }
    Ok(())
}
