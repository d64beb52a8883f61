//! Asks endpoints whether they still wait for their cluster. Such a member closes connections of
//! gRPC, so that clients use the other members, and tells its reason only over HTTP/1. Under the
//! name `pintle`, the answer also tells whether a member has a leader.

use std::time::Duration;

use http::Method;
use pintle_client::{HttpClient, HttpOptions};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::Context;

/// The longest delay that the question adds to a failed command.
const TIME_LIMIT: Duration = Duration::from_millis(500);
/// The beginning of the answer of a waiting member.
const WAITING: &str = "this member waits";
/// The answer to this needs no login, which would need a leader.
const HEALTH_PATH: &str = "/health";
const NO_LEADER: &str = "RAFT NO LEADER";

/// Returns a line for each endpoint that waits, with its reason.
pub(crate) fn ask(context: &mut Context) -> Vec<String> {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return Vec::new();
    };
    let lines = runtime.block_on(ask_all(context));
    // The lookup of a name may still be blocked.
    runtime.shutdown_background();
    lines.unwrap_or_default()
}

async fn ask_all(context: &mut Context) -> Option<Vec<String>> {
    let settings = context.settings_in_use()?;
    let tls = settings.http_tls().ok()?.for_one_of(&settings.endpoints);
    let path = if context.is_pintle { HEALTH_PATH } else { "/version" };
    let mut questions = JoinSet::new();
    for endpoint in settings.endpoints.clone() {
        let options = HttpOptions { tls: tls.clone(), ..HttpOptions::default() };
        questions.spawn(async move {
            let client = HttpClient::new(vec![endpoint.clone()], options).ok()?;
            let answer =
                timeout(TIME_LIMIT, client.send(Method::GET, path, &[("exclude", "NOSPACE")]))
                    .await;
            let text =
                String::from_utf8_lossy(&answer.ok()?.ok()?.body).replace(char::is_control, "");
            if text.contains(NO_LEADER) {
                let remedy = "More than half of the members must run: see `pintle status`";
                return Some(format!("{endpoint} has no leader. {remedy}"));
            }
            text.starts_with(WAITING).then(|| format!("{endpoint}: {text}"))
        });
    }
    Some(questions.join_all().await.into_iter().flatten().collect())
}
