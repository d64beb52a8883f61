//! The thread of the web console, so that its searches hold up no connection of a client.

use std::sync::Arc;

use http::StatusCode;
use pintle_api::{ConsoleRequest, Services};
use pintle_client::{ChannelOptions, Connector, DialOptions};
use pintle_config::{Listen, MemberConfig};
use pintle_console::{Console, Options, Visitor};
use pintle_net::{ClientTls, TlsInfo};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use crate::part_options::own_host_names;

const DIAL_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);
const DEFAULT_CLUSTER_TOKEN: &str = "etcd-cluster";

/// Serves the console, if it is enabled. The thread ends when the services are dropped.
pub(crate) fn start(config: &MemberConfig, services: &Services) -> anyhow::Result<()> {
    if !config.http.console {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let (running, stopped) = oneshot::channel::<()>();
    pintle_env::spawn_thread("console", move || drop(runtime.block_on(stopped)))?;
    let console = {
        let _entered = handle.enter();
        Arc::new(Console::new(options(config)?)?)
    };
    services.serve_console(Box::new(move |request| {
        let _keeps_the_thread = &running;
        let ConsoleRequest { request, is_tls, common_name, dialer } = request;
        let (console, visitor) = (Arc::clone(&console), Visitor { is_tls, common_name, dialer });
        // The task is cancelled when this is dropped.
        let mut task = JoinSet::new();
        task.spawn_on(async move { console.answer(request, Some(visitor)).await }, &handle);
        Box::pin(async move {
            let stopping =
                || pintle_api::text_response(StatusCode::SERVICE_UNAVAILABLE, "stopping\n");
            task.join_next().await.and_then(Result::ok).unwrap_or_else(stopping)
        })
    }));
    Ok(())
}

fn options(config: &MemberConfig) -> anyhow::Result<Options> {
    Ok(Options {
        connector: connector(config)?,
        allows_writes: config.http.console_allows_writes,
        host_names: own_host_names(config),
        secret: None,
        cluster_name: Some(config.bootstrap.token.clone()).filter(|it| it != DEFAULT_CLUSTER_TOKEN),
    })
}

/// Returns the way to the other members. It has the certificate of this member if clients need one.
/// It has no proxy: one that is set for backups or discovery may not reach the client URLs.
pub(crate) fn connector(config: &MemberConfig) -> anyhow::Result<Connector> {
    let pintle_config::Tls { client, peer, client_auto, .. } = &config.tls;
    let authorities = [&client.trusted_ca_file, &peer.trusted_ca_file];
    let trusted_ca_file = authorities.into_iter().find(|file| !file.is_empty());
    let mut identity = TlsInfo::default();
    if client.client_cert_auth || !client.trusted_ca_file.is_empty() {
        let TlsInfo { cert_file, key_file, client_cert_file, client_key_file, .. } = client.clone();
        identity = TlsInfo { cert_file, key_file, client_cert_file, client_key_file, ..identity };
    }
    let tls = |protocols| {
        let info = TlsInfo {
            trusted_ca_file: trusted_ca_file.cloned().unwrap_or_default(),
            // No client can verify a generated certificate.
            insecure_skip_verify: *client_auto && client.is_empty(),
            files: config.tls.files().clone(),
            ..identity.clone()
        };
        anyhow::Ok(DialOptions {
            client: Some(ClientTls::new(&info, protocols)?),
            ..DialOptions::default()
        })
    };
    let options = ChannelOptions {
        endpoints: config.advertise.client.iter().map(ToString::to_string).collect(),
        dial_timeout: DIAL_TIMEOUT,
        keepalive_time: std::time::Duration::ZERO,
        keepalive_timeout: DIAL_TIMEOUT,
        permit_without_stream: false,
        tls: tls(&["h2"])?,
        max_send_bytes: usize::MAX,
        max_receive_bytes: usize::MAX,
        problems: pintle_client::ConnectionProblems::default(),
    };
    Ok(Connector { options, http_tls: tls(&[])?, user: None, token: None })
}

/// Logs where a browser finds the console.
pub(crate) fn log_addresses(config: &MemberConfig, bound: &Listen) {
    let urls = if bound.client_http.is_empty() { &bound.client } else { &bound.client_http };
    for url in urls.iter().filter(|url| config.http.console && !url.scheme().is_unix()) {
        tracing::info!(
            url = format!("{url}/console/"),
            "allows-writes" = config.http.console_allows_writes,
            "serving the console"
        );
    }
}
