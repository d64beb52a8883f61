//! The table of calls. Each is `POST /console/api/NAME` with its arguments and `login` as JSON.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error::{Error, Kind};
use crate::session::{Cluster, Login, Session, Visitor};
use crate::{backups, keys, leases, overview, rights, space, users};

#[derive(Deserialize)]
struct Envelope {
    #[serde(default)]
    login: Login,
}

pub(crate) async fn run(
    cluster: &Cluster,
    visitor: Option<Visitor>,
    name: &str,
    body: &[u8],
) -> Result<Value, Error> {
    let open = || cluster.session(visitor.clone(), parse::<Envelope>(body)?.login);
    let session = open()?;
    let result = Box::pin(dispatch(&session, name, body)).await;
    // Each call can be repeated: its writes are conditional, or have the same result.
    match session.renew_token(&result).await {
        true => Box::pin(dispatch(&open()?, name, body)).await,
        false => result,
    }
}

async fn dispatch(session: &Session<'_>, name: &str, body: &[u8]) -> Result<Value, Error> {
    match name {
        "settings" => session.settings().await,
        "login" => session.log_in(parse(body)?).await,
        "logout" => Ok(session.log_out()),
        "rights" => rights::describe(session).await,
        "cluster" => overview::cluster(session).await,
        "members" => overview::members(session).await,
        "findings" => overview::findings(session).await,
        "top" => overview::top(session).await,
        "usage" => space::usage(session, parse(body)?).await,
        "quotas" => space::quotas(session, parse(body)?).await,
        "backups" => backups::uploads(session).await,
        "restorable" => backups::restorable(session, parse(body)?).await,
        "list" => keys::list(session, parse(body)?).await,
        "search" => keys::search(session, parse(body)?).await,
        "get" => keys::get(session, parse(body)?).await,
        "history" => keys::history(session, parse(body)?).await,
        "changes" => keys::wait_for_change(session, parse(body)?).await,
        "count" => keys::count(session, parse(body)?).await,
        "export" => keys::export(session, parse(body)?).await,
        "compare" => keys::compare(session, parse(body)?).await,
        "leases" => leases::list(session, parse(body)?).await,
        "locks" => leases::locks(session, parse(body)?).await,
        "ttls" => leases::ttls(session, parse(body)?).await,
        "users" => users::list(session).await,
        "put" | "delete" | "undelete" | "import" | "revoke" if !session.cluster.allows_writes => {
            Err(Error::new(Kind::Denied, "this console is read-only"))
        }
        "put" => keys::put(session, parse(body)?).await,
        "delete" => keys::delete(session, parse(body)?).await,
        "undelete" => keys::undelete(session, parse(body)?).await,
        "import" => keys::import(session, parse(body)?).await,
        "revoke" => leases::revoke(session, parse(body)?).await,
        _ => Err(Error::new(Kind::NotFound, "there is no such call")),
    }
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(body).map_err(|it| Error::new(Kind::Refused, format!("bad call: {it}")))
}
