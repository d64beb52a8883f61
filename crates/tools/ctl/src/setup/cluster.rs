//! Calls of the running cluster of a folder, with the certificates in that folder.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pintle_client::{ChannelOptions, ClusterClient, Connector, DialOptions, Error as CallError};
use pintle_diagnose::{Checks, Cluster};
use pintle_net::{ClientTls, Offer, TlsInfo, Url};
use pintle_proto::Code;
use pintle_proto::authpb::UserAddOptions;
use pintle_proto::etcdserverpb::{
    AuthUserAddRequest, AuthUserDeleteRequest, AuthUserGetRequest, AuthUserGrantRoleRequest,
    AuthUserListRequest, Member, MemberListRequest,
};
use pintle_proto::pintlepb::{ReportRequest, ReportResponse};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::authority::read_certificate;
use super::folder::{Folder, host_user};
use super::host::Host;
use super::register::Rotation;
use crate::Error;

/// The time limit for a connection or a call.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

fn tls(certificate: &Path, trusts_all: bool, protocol: &str) -> Result<Arc<ClientTls>, Error> {
    let info = TlsInfo {
        cert_file: certificate.into(),
        key_file: certificate.with_extension("key").into(),
        trusted_ca_file: certificate.with_file_name("ca.crt").into(),
        insecure_skip_verify: trusts_all,
        ..TlsInfo::default()
    };
    ClientTls::new(&info, &[protocol]).map_err(|error| Error::failed(error.to_string()))
}

/// Runs calls as each of these administrators at each host, until they succeed. Returns that
/// administrator with the result, or else the last error.
pub(super) async fn call<T>(
    folder: &Folder,
    admins: &[String],
    calls: impl AsyncFn(&ClusterClient) -> Result<T, CallError>,
) -> Result<(String, T), Error> {
    call_at(folder, &folder.hosts()?, admins, calls).await
}

async fn call_at<T>(
    folder: &Folder,
    hosts: &[Host],
    admins: &[String],
    calls: impl AsyncFn(&ClusterClient) -> Result<T, CallError>,
) -> Result<(String, T), Error> {
    let mut failure = "the folder has no key of an administrator".to_owned();
    // A rotation must also get past expired certificates of the hosts. No call has a secret.
    let trusts_all = folder.register.rotation == Some(Rotation::ClientKeys);
    for host in hosts {
        for admin in admins {
            let certificate = folder.client_dir(admin).join("client.crt");
            let Ok(tls) = tls(&certificate, trusts_all, "h2") else { continue };
            let client = ClusterClient::pick_first(pintle_client::Options {
                endpoints: vec![host.client_url()],
                dial_timeout: TIMEOUT,
                request_timeout: TIMEOUT,
                keepalive_time: Duration::ZERO,
                keepalive_timeout: Duration::ZERO,
                user: None,
                tls: DialOptions { client: Some(tls), ..DialOptions::default() },
            })?;
            match calls(&client).await {
                Ok(result) => return Ok((admin.clone(), result)),
                Err(error) => failure = format!("{admin} at {}: {error}", host.name),
            }
        }
    }
    Err(Error::failed(format!("no member accepts the call ({failure})")))
}

/// Returns an administrator with whom the cluster can be reached, as far as that can be told.
pub(super) async fn working_admin(folder: &Folder) -> Result<String, Error> {
    let admins = folder.admins()?;
    let first = admins.iter().find(|name| *name == "root").or(admins.first());
    let first = first.ok_or(Error::failed("the folder has no key of an administrator"))?;
    if first == "root" || admins.len() == 1 {
        return Ok(first.clone());
    }
    let proof = call(folder, &admins, async |it| it.read(&AuthUserListRequest {}).await).await;
    Ok(proof.map_or_else(|_| first.clone(), |(admin, _)| admin))
}

pub(super) fn connector(folder: &Folder, admin: &str) -> Result<Connector, Error> {
    let certificate = folder.client_dir(admin).join("client.crt");
    let dial = |protocol| {
        let client = Some(tls(&certificate, false, protocol)?);
        Ok::<_, Error>(DialOptions { client, ..DialOptions::default() })
    };
    let options = ChannelOptions {
        endpoints: folder.hosts()?.iter().map(Host::client_url).collect(),
        dial_timeout: TIMEOUT,
        keepalive_time: Duration::ZERO,
        keepalive_timeout: Duration::ZERO,
        permit_without_stream: false,
        tls: dial("h2")?,
        max_send_bytes: usize::MAX,
        max_receive_bytes: usize::MAX,
        problems: pintle_client::ConnectionProblems::default(),
    };
    Ok(Connector { options, http_tls: dial("http/1.1")?, user: None, token: None })
}

pub(super) async fn examine(connector: &Connector) -> Result<Cluster, Error> {
    let cluster = pintle_diagnose::examine(connector, TIMEOUT, Checks::default()).await;
    cluster.map_err(|error| Error::failed(error.to_string()))
}

/// Returns the report of a host; `None` if it runs etcd, or a pintle without that call.
pub(super) async fn report(folder: &Folder, host: &Host) -> Result<Option<ReportResponse>, Error> {
    let read = async |client: &ClusterClient| match client.read(&ReportRequest {}).await {
        Err(CallError::Status { code: Code::Unimplemented, .. }) => Ok(None),
        reply => reply.map(Some),
    };
    Ok(call_at(folder, std::slice::from_ref(host), &folder.admins()?, read).await?.1)
}

/// Deletes a user, unless it is gone already.
pub(super) async fn delete_user(folder: &Folder, name: &str) -> Result<(), Error> {
    let delete = async |client: &ClusterClient| {
        if client.read(&AuthUserListRequest {}).await?.users.iter().any(|user| user == name) {
            client.write(&AuthUserDeleteRequest { name: name.to_owned() }).await?;
        }
        Ok(())
    };
    let mut others = folder.admins()?;
    others.retain(|other| other != name);
    call(folder, &others, delete).await.map(drop)
}

/// Returns the members. This needs no leader.
pub(super) async fn members(folder: &Folder) -> Result<Vec<Member>, Error> {
    let request = MemberListRequest { linearizable: false };
    Ok(call(folder, &folder.admins()?, async |client| client.read(&request).await).await?.1.members)
}

/// Creates users with the role `root`, who log in with their certificates.
pub(super) async fn add_admins(folder: &Folder, names: &[String]) -> Result<(), Error> {
    call(folder, &folder.admins()?, async |client| add_users(client, names).await).await.map(drop)
}

/// Takes only the steps that are missing.
pub(super) async fn add_users(client: &ClusterClient, names: &[String]) -> Result<(), CallError> {
    let (users, role) = (client.read(&AuthUserListRequest {}).await?.users, "root".to_owned());
    for name in names {
        if !users.contains(name) {
            let options = Some(UserAddOptions { no_password: true });
            client
                .write(&AuthUserAddRequest { name: name.clone(), options, ..Default::default() })
                .await?;
        }
        if !client.read(&AuthUserGetRequest { name: name.clone() }).await?.roles.contains(&role) {
            client
                .write(&AuthUserGrantRoleRequest { user: name.clone(), role: role.clone() })
                .await?;
        }
    }
    Ok(())
}

/// Returns the users of the hosts that have one of their own.
pub(super) fn host_users(folder: &Folder) -> Result<Vec<String>, Error> {
    let files = folder.certificates()?.into_iter().filter(|file| file.path.ends_with("join.crt"));
    let users = files.filter_map(|file| {
        let name = read_certificate(&file.path).ok()?.common_name;
        (name == host_user(&file.holder.name)).then_some(name)
    });
    Ok(users.collect())
}

/// Creates the users of the hosts if a client's certificate is in a folder of `init`. Without them,
/// no host could join or heal once authentication is on.
pub(crate) async fn add_users_of_hosts(
    client: &ClusterClient,
    certificate: &Path,
) -> Result<(), Error> {
    let Ok(certificate) = certificate.canonicalize() else { return Ok(()) };
    let clients = certificate.ancestors().nth(2).filter(|dir| dir.ends_with("clients"));
    let Some(path) = clients.and_then(Path::parent).filter(|it| it.join("hosts").is_dir()) else {
        return Ok(());
    };
    let names = host_users(&Folder::open(path)?)?;
    Ok(add_users(client, &names).await?)
}

/// Returns the certificate and the trusted authorities at a URL, or the reason why there are none.
pub(super) async fn offer(url: &str) -> Result<Offer, String> {
    let url = Url::parse(url).map_err(|error| error.to_string())?;
    let offer = timeout(TIMEOUT, pintle_net::offer(&url)).await;
    offer.map_err(|_| "there is no reply in time")?.map_err(|error| error.to_string())
}

/// Returns whether the member at a URL completes a handshake with a client, and then ends the
/// connection without an answer. That is how members refuse a revoked certificate.
pub(super) async fn refuses(certificate: &Path, url: &str) -> Result<bool, Error> {
    let tls = tls(certificate, true, "http/1.1")?;
    let is_refused = async {
        let mut stream = tls.connect(&Url::parse(url).ok()?).await.ok()?;
        let sent = stream.write_all(b"GET /version HTTP/1.0\r\n\r\n").await;
        Some(sent.is_err() || stream.read_u8().await.is_err())
    };
    Ok(timeout(TIMEOUT, is_refused).await == Ok(Some(true)))
}
