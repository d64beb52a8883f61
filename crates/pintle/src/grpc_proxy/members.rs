//! Options of the proxy's connections to members.

use std::time::Duration;

use pintle_cli::Flags;
use pintle_client::{ChannelOptions, DialOptions};
use pintle_net::{ClientTls, DnsLookup, TlsInfo};

use crate::command::{CommandError, srv_endpoints};

const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Default message size limits of etcd's clients.
const SEND_BYTES: usize = 2 << 20;
const RECEIVE_BYTES: usize = i32::MAX as usize;

pub(super) async fn channel_options<L: DnsLookup>(
    flags: &Flags,
    lookup: &L,
) -> Result<ChannelOptions, CommandError> {
    let discovered = srv_endpoints(flags, flags.path("cacert"), lookup).await?;
    let endpoints = match discovered.is_empty() {
        true => pintle_client::split_endpoints(flags.list("endpoints")),
        false => discovered.into_iter().map(|member| member.url).collect(),
    };
    let bytes = |name: &str, default: usize| match usize::try_from(flags.int(name)) {
        Ok(bytes) if bytes > 0 => bytes,
        _ => default,
    };
    Ok(ChannelOptions {
        endpoints,
        dial_timeout: DIAL_TIMEOUT,
        keepalive_time: flags.duration("dial-keepalive-time").to_std(),
        keepalive_timeout: flags.duration("dial-keepalive-timeout").to_std(),
        permit_without_stream: flags.bool("permit-without-stream"),
        tls: tls(flags)?,
        max_send_bytes: bytes("max-send-bytes", SEND_BYTES),
        max_receive_bytes: bytes("max-recv-bytes", RECEIVE_BYTES),
        problems: pintle_client::ConnectionProblems::default(),
    })
}

fn client_tls_info(flags: &Flags) -> TlsInfo {
    TlsInfo {
        cert_file: flags.path("cert").to_owned(),
        key_file: flags.path("key").to_owned(),
        trusted_ca_file: flags.path("cacert").to_owned(),
        insecure_skip_verify: flags.bool("insecure-skip-tls-verify"),
        ..TlsInfo::default()
    }
}

/// Returns the TLS settings. Refuses a client certificate with a common name: members may take it
/// for a user name, and then all clients of the proxy would act as that user.
fn tls(flags: &Flags) -> Result<DialOptions, CommandError> {
    let info = client_tls_info(flags);
    let by_default =
        !info.is_empty() || !info.trusted_ca_file.is_empty() || info.insecure_skip_verify;
    if info.insecure_skip_verify {
        tracing::warn!(
            "--insecure-skip-tls-verify was given, this grpc proxy process skips authentication \
             of etcd server TLS certificates. This option should be enabled only for testing \
             purposes."
        );
    }
    let client = ClientTls::new(&info, &["h2"]).map_err(CommandError::stderr)?;
    let name = client.common_name();
    if !name.is_empty() {
        let file = info.cert_file.display();
        return Err(CommandError::stderr(format!(
            "cert has non empty Common Name ({name}): {file}"
        )));
    }
    if by_default {
        tracing::info!("tls-info" = %info, "gRPC proxy client TLS");
    }
    Ok(DialOptions {
        client: Some(client),
        by_default,
        proxies: pintle_net::Proxies::for_grpc(),
        remote_address: None,
    })
}

/// Returns the TLS settings for HTTP/1 requests to members.
pub(super) fn http_tls(flags: &Flags) -> Result<std::sync::Arc<ClientTls>, CommandError> {
    ClientTls::new(&client_tls_info(flags), &[]).map_err(CommandError::stderr)
}
