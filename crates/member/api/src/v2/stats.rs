//! `/v2/stats`: statistics of the member, its followers and the key tree.

use std::fmt::Write as _;

use bytes::Bytes;
use http::{Method, Response, StatusCode, request};
use pintle_goformat::GoDuration;
use pintle_node::{AppendRate, FollowerStats, MemberStats, Node};
use pintle_proto::json::{Escaping, write_json_string};
use pintle_v2store::UnixTime;

use super::error_response::{JSON, json_error, method_not_allowed};
use crate::http_response::typed_response;

/// The minimum of a latency that was never measured: 2^63, as JSON of Go.
const NO_MINIMUM: f64 = 9_223_372_036_854_775_808.0;

/// Responds to a request.
pub(super) fn answer(node: &Node, request: &request::Parts) -> Response<Bytes> {
    if request.method != Method::GET {
        return method_not_allowed("GET");
    }
    let path = pintle_urltext::unescape_valid(request.uri.path());
    let body = if path.ends_with(b"/self") {
        member_json(&node.v2().member_stats())
    } else if path.ends_with(b"/store") {
        serde_json::to_string(&node.v2().stats()).expect("numbers can be serialized")
    } else if node.status().is_leader() {
        let MemberStats { id, appends, .. } = node.v2().member_stats();
        leader_json(id, &appends.followers)
    } else {
        return json_error(StatusCode::FORBIDDEN, "not current leader");
    };
    typed_response(StatusCode::OK, JSON, body)
}

fn member_json(stats: &MemberStats) -> String {
    let mut name = Vec::new();
    write_json_string(&stats.name, Escaping::Html, &mut name);
    let name = String::from_utf8_lossy(&name);
    let leader = if stats.leader == 0 { String::new() } else { format!("{:x}", stats.leader) };
    let time = |since_1970: std::time::Duration| {
        UnixTime(i64::try_from(since_1970.as_nanos()).unwrap_or(i64::MAX))
    };
    let mut json = format!(
        "{{\"name\":{name},\"id\":\"{:x}\",\"state\":\"{}\",\"startTime\":\"{}\",\
         \"leaderInfo\":{{\"leader\":\"{leader}\",\"uptime\":\"{}\",\"startTime\":\"{}\"}}",
        stats.id,
        stats.raft_state,
        time(stats.started),
        GoDuration::from_std(stats.leader_uptime),
        time(stats.leader_since),
    );
    push_rate(&mut json, "recv", stats.appends.received);
    push_rate(&mut json, "send", stats.appends.sent);
    json.push('}');
    json
}

fn push_rate(json: &mut String, direction: &str, rate: AppendRate) {
    let AppendRate { count, per_second, bytes_per_second } = rate;
    let _ = write!(json, ",\"{direction}AppendRequestCnt\":{count}");
    for (name, rate) in [("PkgRate", per_second), ("BandwidthRate", bytes_per_second)] {
        if rate != 0.0 {
            let _ = write!(json, ",\"{direction}{name}\":{rate}");
        }
    }
}

fn leader_json(leader: u64, followers: &[(u64, FollowerStats)]) -> String {
    let mut followers: Vec<String> = followers
        .iter()
        .map(|(id, FollowerStats { successes, failures, latency })| {
            let [current, average, deviation, minimum, maximum] = latency
                .map_or([0.0, 0.0, 0.0, NO_MINIMUM, 0.0], |it| {
                    [it.last, it.average, it.standard_deviation, it.minimum, it.maximum]
                });
            format!(
                "\"{id:x}\":{{\"latency\":{{\"current\":{current},\"average\":{average},\
                 \"standardDeviation\":{deviation},\"minimum\":{minimum},\"maximum\":{maximum}}},\
                 \"counts\":{{\"fail\":{failures},\"success\":{successes}}}}}"
            )
        })
        .collect();
    followers.sort();
    format!("{{\"leader\":\"{leader:x}\",\"followers\":{{{}}}}}", followers.join(","))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pintle_node::{AppendStats, Latency};

    use super::*;

    #[test]
    fn the_statistics_of_a_member_have_the_format_of_etcd() {
        let stats = MemberStats {
            name: "n<1>".to_owned(),
            id: 0xddd6,
            raft_state: "StateFollower".to_owned(),
            started: Duration::from_millis(1_000_500),
            leader: 0xabc,
            leader_since: Duration::from_secs(1002),
            leader_uptime: Duration::from_millis(61_250),
            appends: AppendStats {
                received: AppendRate { count: 7, per_second: 1.5, bytes_per_second: 300.0 },
                ..AppendStats::default()
            },
        };
        let expected = "{\"name\":\"n\\u003c1\\u003e\",\"id\":\"ddd6\",\"state\":\"StateFollower\",\
            \"startTime\":\"1970-01-01T00:16:40.5Z\",\"leaderInfo\":{\"leader\":\"abc\",\
            \"uptime\":\"1m1.25s\",\"startTime\":\"1970-01-01T00:16:42Z\"},\
            \"recvAppendRequestCnt\":7,\"recvPkgRate\":1.5,\"recvBandwidthRate\":300,\
            \"sendAppendRequestCnt\":0}";
        assert_eq!(member_json(&stats), expected);
    }

    #[test]
    fn the_statistics_of_the_followers_are_sorted_by_id() {
        assert_eq!(leader_json(0xa, &[]), r#"{"leader":"a","followers":{}}"#);
        let latency = Latency {
            last: 2.0,
            average: 1.5,
            standard_deviation: 0.5,
            minimum: 1.0,
            maximum: 2.0,
        };
        let timed = FollowerStats { successes: 2, failures: 1, latency: Some(latency) };
        let json = leader_json(0xa, &[(0xc, FollowerStats::default()), (0xb, timed)]);
        let expected = "{\"leader\":\"a\",\"followers\":{\
            \"b\":{\"latency\":{\"current\":2,\"average\":1.5,\"standardDeviation\":0.5,\
            \"minimum\":1,\"maximum\":2},\"counts\":{\"fail\":1,\"success\":2}},\
            \"c\":{\"latency\":{\"current\":0,\"average\":0,\"standardDeviation\":0,\
            \"minimum\":9223372036854776000,\"maximum\":0},\
            \"counts\":{\"fail\":0,\"success\":0}}}}";
        assert_eq!(json, expected);
    }
}
