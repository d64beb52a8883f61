//! `GET /pintle/status`, a route of the peer URLs that etcd does not have.
//!
//! A member answers it also while it waits. The state of its data is `listening` for two seconds,
//! `empty`, `fresh` before the first election, or `member`. The id of the process is random, and
//! `pintlepb.Monitor/Process` returns it too.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_node::rejoin::{DataState, Founding, PeerStatus};
use pintle_node::{BackupRole, PeerReport};
use serde::{Deserialize, Serialize};

use crate::cluster_info;
use crate::http_client::{Dialer, RequestError};

/// The path of the route.
pub const PATH: &str = "/pintle/status";

const STATES: [(DataState, &str); 4] = [
    (DataState::Empty, "empty"),
    (DataState::Listening, "listening"),
    (DataState::Fresh, "fresh"),
    (DataState::Member, "member"),
];

/// The start of the query with which a member that waits tells its process id.
const ASKER_QUERY: &str = "from=";

/// A role in backups. The response has it as a string with this JSON in it.
#[derive(Serialize, Deserialize)]
#[serde(remote = "BackupRole", rename_all = "kebab-case")]
enum RoleJson {
    Standby,
    Shipping(u64),
    Unable,
}

/// The response. Ids are hexadecimal.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct StatusJson {
    process_id: String,
    state: String,
    cluster_id: Option<String>,
    has_keys: bool,
    priority: i64,
    max_learners: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    voters_max_learners: Option<usize>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    auto_rejoin: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    wants_vote: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    was_voter: bool,
    /// The last fields are missing while the member waits.
    #[serde(skip_serializing_if = "Option::is_none")]
    declines_leadership: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    log_sync_micros: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    has_slow_disk: Option<bool>,
    /// The members to which it is connected.
    #[serde(skip_serializing_if = "Option::is_none")]
    reaches: Option<Vec<String>>,
    /// The connected members whose streams have just missed a heartbeat.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    silent: Vec<String>,
    /// Its role for each target of backups, by a hash of the target's URL.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    backups: BTreeMap<String, String>,
    /// The highest index that its uploads allow to restore from each of them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    restorable_indexes: BTreeMap<String, u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    backup_histories: BTreeMap<String, u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    removed_ids: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    founding: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    founder: bool,
    /// Whether the member serves `pintlepb.Monitor/Process`, which earlier builds lack.
    #[serde(default)]
    process_call: bool,
}

/// Returns the body of the response.
pub fn encode(status: &PeerStatus) -> String {
    encode_with(status, None)
}

/// Like [`encode`], with the report of a running member.
pub(crate) fn encode_with(status: &PeerStatus, report: Option<&PeerReport>) -> String {
    let PeerStatus { process_id, state, cluster_id, has_keys, priority, max_learners, .. } =
        *status;
    let reaches = report.and_then(|it| it.reaches.as_ref());
    let roles = report.iter().flat_map(|it| &it.backups);
    let json = StatusJson {
        process_id: format!("{process_id:x}"),
        state: STATES.iter().filter(|it| it.0 == state).map(|it| it.1).collect(),
        cluster_id: cluster_id.map(|id| format!("{id:x}")),
        has_keys,
        priority,
        max_learners,
        voters_max_learners: status.voters_max_learners,
        auto_rejoin: status.auto_rejoin,
        wants_vote: status.wants_vote,
        declines_leadership: report.map(|it| it.declines),
        log_sync_micros: report.and_then(|it| it.sync_duration?.as_micros().try_into().ok()),
        has_slow_disk: report.and_then(|it| it.has_slow_disk),
        reaches: reaches.map(|ids| ids.iter().map(|id| format!("{id:x}")).collect()),
        silent: report.iter().flat_map(|it| &it.silent).map(|id| format!("{id:x}")).collect(),
        backups: roles.map(|(place, role)| (place.clone(), encode_role(role))).collect(),
        restorable_indexes: report.map(|it| it.restorable_indexes.clone()).unwrap_or_default(),
        backup_histories: report.map(|it| it.backup_histories.clone()).unwrap_or_default(),
        was_voter: status.was_voter,
        founding: status.founding.as_ref().map(Founding::encode),
        founder: status.is_founder,
        process_call: true,
        removed_ids: status.removed_ids.iter().map(|id| format!("{id:x}")).collect(),
    };
    serde_json::to_string(&json).expect("the status can be serialized") + "\n"
}

fn encode_role(role: &BackupRole) -> String {
    let json = RoleJson::serialize(role, serde_json::value::Serializer);
    json.expect("a role can be serialized").to_string()
}

fn decode_role((place, text): (String, String)) -> Option<(String, BackupRole)> {
    Some((place, RoleJson::deserialize(&mut serde_json::Deserializer::from_str(&text)).ok()?))
}

pub(crate) fn decode(body: &[u8]) -> Option<PeerStatus> {
    let json: StatusJson = serde_json::from_slice(body).ok()?;
    let id = |text: String| u64::from_str_radix(&text, 16);
    Some(PeerStatus {
        process_id: id(json.process_id).ok()?,
        // A state of a later version may mean that there is data.
        state: STATES.iter().find(|it| it.1 == json.state).map_or(DataState::Member, |it| it.0),
        cluster_id: json.cluster_id.map(id).transpose().ok()?,
        has_keys: json.has_keys,
        priority: json.priority,
        max_learners: json.max_learners,
        voters_max_learners: json.voters_max_learners,
        auto_rejoin: json.auto_rejoin,
        wants_vote: json.wants_vote,
        was_voter: json.was_voter,
        founding: json.founding.as_deref().and_then(Founding::decode),
        is_founder: json.founder,
        removed_ids: json.removed_ids.into_iter().map(id).collect::<Result<_, _>>().ok()?,
    })
}

/// Returns the report in a response, unless it is from another cluster.
pub(crate) fn decode_report(body: &[u8], cluster_id: u64) -> Option<PeerReport> {
    let json: StatusJson = serde_json::from_slice(body).ok()?;
    let parse = |ids: Vec<String>| ids.iter().map(|id| u64::from_str_radix(id, 16).ok()).collect();
    (json.cluster_id? == format!("{cluster_id:x}")).then(|| PeerReport {
        priority: json.priority,
        declines: json.declines_leadership.unwrap_or(true),
        has_slow_disk: json.has_slow_disk,
        sync_duration: json.log_sync_micros.map(Duration::from_micros),
        reaches: json.reaches.and_then(parse),
        silent: parse(json.silent).unwrap_or_default(),
        backups: json.backups.into_iter().filter_map(decode_role).collect(),
        restorable_indexes: json.restorable_indexes,
        backup_histories: json.backup_histories,
    })
}

/// Returns the status of the member at a peer URL; `None` if it does not know the route.
/// `asker` is the process id of a member that waits.
pub async fn fetch(
    dialer: &Dialer,
    url: &str,
    asker: Option<u64>,
    timeout: Duration,
) -> Result<Option<PeerStatus>, RequestError> {
    let path = asker.map_or(PATH.to_owned(), |id| format!("{PATH}?{ASKER_QUERY}{id:x}"));
    fetch_with(dialer, url, &path, timeout, decode).await
}

/// Returns the process id that the member at a peer URL must also report to its clients. It is
/// `None` for etcd and earlier builds, which report none there.
pub async fn fetch_process_id(
    dialer: &Dialer,
    url: &str,
    timeout: Duration,
) -> Result<Option<u64>, RequestError> {
    let parse = |body: &[u8]| serde_json::from_slice::<StatusJson>(body).ok();
    let json = fetch_with(dialer, url, PATH, timeout, parse).await?;
    let json = json.filter(|json| json.process_call);
    Ok(json.and_then(|json| u64::from_str_radix(&json.process_id, 16).ok()))
}

async fn fetch_with<T>(
    dialer: &Dialer,
    url: &str,
    path: &str,
    timeout: Duration,
    decode: fn(&[u8]) -> Option<T>,
) -> Result<Option<T>, RequestError> {
    match cluster_info::fetch(dialer, url, path, timeout).await {
        Ok(response) => decode(response.body())
            .map(Some)
            .ok_or_else(|| RequestError::Malformed("no status of a member".to_owned())),
        Err(error) if error.is_status(http::StatusCode::NOT_FOUND) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the process id of a member that waits, if this is its request for the status.
pub fn asker(uri: &http::Uri) -> Option<u64> {
    let id = uri.query().filter(|_| uri.path() == PATH)?.strip_prefix(ASKER_QUERY)?;
    u64::from_str_radix(id, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_stable_and_an_unknown_state_counts_as_data() {
        let text = r#"{"process-id":"ff","state":"empty","cluster-id":"a1","has-keys":false,"#;
        let text = format!("{text}\"priority\":-1,\"max-learners\":2}}\n");
        let status = decode(text.as_bytes()).unwrap();
        assert_eq!((status.state, status.cluster_id), (DataState::Empty, Some(0xa1)));
        assert_eq!(encode(&status), text.replace('}', r#","process-call":true}"#));
        let later = text.replace("\"empty\"", "\"new\",\"more\":1");
        assert_eq!(decode(later.as_bytes()).unwrap().state, DataState::Member);
    }

    #[test]
    fn only_a_request_with_a_process_id_has_an_asker() {
        let uris = ["/pintle/status?from=a1", "/pintle/status", "/members?from=a1"];
        assert_eq!(uris.map(|uri| asker(&uri.parse().unwrap())), [Some(0xa1), None, None]);
    }

    #[test]
    fn only_a_running_member_of_the_same_cluster_accepts_the_leadership() {
        let text = r#"{"process-id":"f","state":"member","cluster-id":"a1","has-keys":true,"#;
        let waiting = format!("{text}\"priority\":3,\"max-learners\":1}}");
        assert!(decode_report(waiting.as_bytes(), 0xa1).unwrap().declines);
        let fitness = Some(PeerReport {
            priority: 3,
            declines: false,
            has_slow_disk: Some(true),
            sync_duration: Some(Duration::from_micros(70)),
            reaches: Some(vec![1, u64::MAX]),
            silent: vec![u64::MAX],
            backups: [("a".into(), BackupRole::Shipping(5)), ("b".into(), BackupRole::Unable)]
                .into(),
            restorable_indexes: [("a".into(), 9)].into(),
            backup_histories: [("a".into(), 1)].into(),
        });
        let status = decode(waiting.as_bytes()).unwrap();
        let founding = Some(Founding { request_id: 0x17, member_ids: vec![0xa1, 0xb2] });
        let status = PeerStatus { was_voter: true, removed_ids: vec![0xb2], founding, ..status };
        let status = PeerStatus { is_founder: true, ..status };
        let running = encode_with(&status, fitness.as_ref());
        assert_eq!(decode(running.as_bytes()), Some(status));
        assert!(running.contains(r#""backups":{"a":"{\"shipping\":5}","b":"\"unable\""}"#));
        assert_eq!(decode_report(running.as_bytes(), 0xa1), fitness);
        assert_eq!(decode_report(running.as_bytes(), 0xa2), None);
    }
}
