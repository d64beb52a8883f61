//! The check that a member has all acknowledged writes. One that is cut off from the others would
//! send an outdated snapshot.

use http::Method;
use pintle_client::{ClusterClient, Error as CallError, HttpClient, HttpOptions};
use pintle_proto::etcdserverpb::StatusRequest;
use tokio::time::{Instant, timeout_at};

use super::ALLOW_INCOMPLETE;
use crate::{Context, Error};

/// The key of a linearizable read. It need not exist.
const KEY: &str = "health";

/// Chooses among the members of a context.
pub(super) async fn first_member(
    context: &mut Context,
    endpoints: Vec<String>,
) -> Result<String, Error> {
    let mut reasons = String::new();
    for endpoint in endpoints {
        let read = async { Ok::<_, Error>(context.client_for(&endpoint).await?.get(KEY).await?) };
        match read.await {
            Ok(_) => return Ok(endpoint),
            Err(error) => reasons += &format!("\n  {endpoint}: {}", error.text),
        }
    }
    Err(Error::interrupted(format!(
        "no member confirms that it is up to date; to save what one has, name it with --endpoints \
         and add --{ALLOW_INCOMPLETE}{reasons}"
    )))
}

/// Fails unless the member proves by the deadline that it is up to date. The client's own deadline
/// limits the time to connect.
pub(super) async fn check(
    context: &mut Context,
    client: &ClusterClient,
    endpoint: &str,
    deadline: Instant,
) -> Result<(), Error> {
    // The flag is no remedy for a wrong address or a missing permission.
    let failed = |error: CallError| Error::interrupted(error.to_string());
    client.read(&StatusRequest {}).await.map_err(failed)?;
    let reason = match client.clone().with_deadline(deadline).get(KEY).await {
        Ok(_) => return Ok(()),
        Err(error) if error.is_from_learner() => {
            let options = HttpOptions { tls: context.http_tls().await?, ..HttpOptions::default() };
            let Err(reason) = check_learner(endpoint, options, deadline).await else {
                return Ok(());
            };
            reason
        }
        Err(error) if error.is_permanent() => return Err(failed(error)),
        Err(error) => error.to_string(),
    };
    Err(Error::interrupted(format!(
        "{endpoint} does not confirm that it is up to date ({reason}), so nothing was saved. Name \
         another member with --endpoints, or add --{ALLOW_INCOMPLETE} to save what this one has"
    )))
}

/// Has a learner compare itself with the leader, and returns the reason if that fails.
///
/// A learner tells clients neither the addresses of the voters nor the result of a linearizable
/// read. But for `/health`, those of pintle and of etcd ask the leader for its commit index, and
/// wait until they have applied it.
async fn check_learner(
    endpoint: &str,
    options: HttpOptions,
    deadline: Instant,
) -> Result<(), String> {
    let client =
        HttpClient::new(vec![endpoint.to_owned()], options).map_err(|it| it.to_string())?;
    let request = client.send(Method::GET, "/health", &[("exclude", "NOSPACE")]);
    let response =
        timeout_at(deadline, request).await.map_err(|_| CallError::Timeout.to_string())?;
    let response = response.map_err(|error| error.to_string())?;
    if response.status == 200 {
        return Ok(());
    }
    let body = String::from_utf8_lossy(&response.body).replace(char::is_control, "");
    Err(format!("/health of this learner answers {} {body}", response.status))
}
