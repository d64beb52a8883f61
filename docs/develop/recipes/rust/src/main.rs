//! The examples of the guides, as one program with a command for each.

mod configuration;
mod election;
mod services;
mod session;

use std::time::Duration;
use std::{env, fs};

use etcd_client::{Certificate, Client, ConnectOptions, Identity, TlsOptions};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const SECOND: Duration = Duration::from_secs(1);
const USAGE: &str =
    "commands: reload NAME | register NAME INSTANCE ADDRESS | discover NAME | lead NAME HOST";

async fn connect() -> Result<Client> {
    let endpoints = env::var("ETCDCTL_ENDPOINTS").unwrap_or("127.0.0.1:2379".to_owned());
    let endpoints: Vec<_> = endpoints.split(',').collect();
    let mut options = ConnectOptions::new()
        .with_require_leader(true)
        .with_connect_timeout(3 * SECOND)
        // Pings detect a member that has died without closing its connections.
        .with_keep_alive(10 * SECOND, 3 * SECOND)
        .with_keep_alive_while_idle(false);
    if let Ok(ca) = env::var("ETCDCTL_CACERT") {
        let cert = fs::read(env::var("ETCDCTL_CERT")?)?;
        let key = fs::read(env::var("ETCDCTL_KEY")?)?;
        let tls = TlsOptions::new().ca_certificate(Certificate::from_pem(fs::read(ca)?));
        options = options.with_tls(tls.identity(Identity::from_pem(cert, key)));
    }
    Ok(Client::connect(endpoints, Some(options)).await?)
}

#[tokio::main]
async fn main() -> Result<()> {
    let args: Vec<_> = env::args().skip(1).collect();
    let args: Vec<_> = args.iter().map(String::as_str).collect();
    let client = &mut connect().await?;
    loop {
        let result = match args[..] {
            ["reload", name] => configuration::reload(client, name).await,
            ["register", name, instance, address] => {
                services::register(client, name, instance, address).await
            }
            ["discover", name] => services::discover(client, name).await,
            ["lead", name, host] => election::lead(client, name, host).await,
            _ => return Err(USAGE.into()),
        };
        if let Err(error) = result {
            eprintln!("starting again: {error}");
        }
        tokio::time::sleep(SECOND).await;
    }
}
