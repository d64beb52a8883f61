//! Results of `endpoint health`, `status` and `hashkv`, which ask several endpoints. Pass a `Vec`
//! of them to [`Style::print`](crate::Style::print), without endpoints that have failed to answer
//! `status` or `hashkv`.

use pintle_goformat::human_bytes;
use pintle_proto::etcdserverpb::{HashKvResponse, StatusResponse};

use crate::json::Object;
use crate::text::{field, header_fields, id, quote};
use crate::{Printable, json, table};

/// The result of `endpoint health` for one endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointHealth {
    /// The endpoint, as given.
    pub endpoint: String,
    /// Whether the endpoint is healthy.
    pub health: bool,
    /// The duration of the check, in Go's format. Empty if no client could be created.
    pub took: String,
    /// The reason why the endpoint is not healthy; otherwise empty.
    pub error: String,
}

/// Returns the lines about unhealthy endpoints, which plain text has on standard error. The healthy
/// ones are on standard output.
pub fn unhealthy_text(results: &[EndpointHealth]) -> String {
    let unhealthy = results.iter().filter(|result| !result.error.is_empty());
    unhealthy
        .map(|EndpointHealth { endpoint, error, .. }| {
            format!("{endpoint} is unhealthy: failed to commit proposal: {error}\n")
        })
        .collect()
}

impl Printable for Vec<EndpointHealth> {
    fn simple(&self, _hex: bool) -> String {
        let healthy = self.iter().filter(|result| result.error.is_empty());
        healthy
            .map(|EndpointHealth { endpoint, took, .. }| {
                format!("{endpoint} is healthy: successfully committed proposal: took = {took}\n")
            })
            .collect()
    }

    fn fields(&self, _hex: bool) -> Option<String> {
        let mut out = String::new();
        for result in self {
            field(&mut out, "Endpoint", quote(result.endpoint.as_bytes()));
            field(&mut out, "Health", result.health);
            field(&mut out, "Took", &result.took);
            field(&mut out, "Error", &result.error);
            out.push('\n');
        }
        Some(out)
    }

    fn json(&self, _hex: bool) -> String {
        list(self, |result| {
            let object = Object::new()
                .string("endpoint", &result.endpoint)
                .bool("health", result.health)
                .string("took", &result.took);
            if result.error.is_empty() { object } else { object.string("error", &result.error) }
        })
    }

    fn table(&self, _hex: bool) -> Option<String> {
        let rows = self.iter().map(|result| {
            let EndpointHealth { endpoint, health, took, error } = result.clone();
            vec![endpoint, health.to_string(), took, error]
        });
        Some(render(&["endpoint", "health", "took", "error"], rows.collect()))
    }
}

/// The result of `endpoint status` for one endpoint.
#[derive(Debug, Clone, PartialEq)]
pub struct EndpointStatus {
    /// The endpoint, as given.
    pub endpoint: String,
    /// The server's reply.
    pub reply: StatusResponse,
}

impl EndpointStatus {
    /// Returns the cells of the table.
    fn row(&self) -> Vec<String> {
        let reply = &self.reply;
        let member_id = reply.header.unwrap_or_default().member_id;
        let downgrade = reply.downgrade_info.clone().unwrap_or_default();
        vec![
            self.endpoint.clone(),
            id(member_id, true),
            reply.version.clone(),
            reply.storage_version.clone(),
            size(reply.db_size),
            size(reply.db_size_in_use),
            format!("{}%", percentage_not_in_use(reply)),
            size(reply.db_size_quota),
            (reply.leader == member_id).to_string(),
            reply.is_learner.to_string(),
            reply.raft_term.to_string(),
            reply.raft_index.to_string(),
            reply.raft_applied_index.to_string(),
            reply.errors.join(", "),
            downgrade.target_version,
            downgrade.enabled.to_string(),
        ]
    }
}

impl Printable for Vec<EndpointStatus> {
    fn simple(&self, _hex: bool) -> String {
        self.iter().map(|result| result.row().join(", ") + "\n").collect()
    }

    fn fields(&self, hex: bool) -> Option<String> {
        let mut out = String::new();
        for EndpointStatus { endpoint, reply } in self {
            let downgrade = reply.downgrade_info.clone().unwrap_or_default();
            out.push_str(&header_fields(reply.header, hex));
            field(&mut out, "Version", quote(reply.version.as_bytes()));
            field(&mut out, "StorageVersion", quote(reply.storage_version.as_bytes()));
            field(&mut out, "DBSize", reply.db_size);
            field(&mut out, "DBSizeInUse", reply.db_size_in_use);
            field(&mut out, "DBSizeQuota", reply.db_size_quota);
            // This id is decimal with `--hex` too.
            field(&mut out, "Leader", reply.leader);
            field(&mut out, "IsLearner", reply.is_learner);
            field(&mut out, "RaftIndex", reply.raft_index);
            field(&mut out, "RaftAppliedIndex", reply.raft_applied_index);
            field(&mut out, "Errors", format_args!("[{}]", reply.errors.join(" ")));
            field(&mut out, "Endpoint", quote(endpoint.as_bytes()));
            let target_version = quote(downgrade.target_version.as_bytes());
            field(&mut out, "DowngradeTargetVersion", target_version);
            field(&mut out, "DowngradeEnabled", downgrade.enabled);
            out.push('\n');
        }
        Some(out)
    }

    fn json(&self, _hex: bool) -> String {
        list(self, |EndpointStatus { endpoint, reply }| {
            Object::new().string("Endpoint", endpoint).message("Status", reply)
        })
    }

    fn table(&self, _hex: bool) -> Option<String> {
        let header = [
            "endpoint",
            "ID",
            "version",
            "storage version",
            "db size",
            "in use",
            "percentage not in use",
            "quota",
            "is leader",
            "is learner",
            "raft term",
            "raft index",
            "raft applied index",
            "errors",
            "downgrade target version",
            "downgrade enabled",
        ];
        Some(render(&header, self.iter().map(EndpointStatus::row).collect()))
    }
}

/// The result of `endpoint hashkv` for one endpoint.
#[derive(Debug, Clone, PartialEq)]
pub struct EndpointHashKv {
    /// The endpoint, as given.
    pub endpoint: String,
    /// The server's reply.
    pub reply: HashKvResponse,
}

impl EndpointHashKv {
    /// Returns the cells of the table.
    fn row(&self) -> Vec<String> {
        let HashKvResponse { hash, hash_revision, .. } = &self.reply;
        vec![self.endpoint.clone(), hash.to_string(), hash_revision.to_string()]
    }
}

impl Printable for Vec<EndpointHashKv> {
    fn simple(&self, _hex: bool) -> String {
        self.iter().map(|result| result.row().join(", ") + "\n").collect()
    }

    fn fields(&self, hex: bool) -> Option<String> {
        let mut out = String::new();
        for EndpointHashKv { endpoint, reply } in self {
            out.push_str(&header_fields(reply.header, hex));
            field(&mut out, "Endpoint", quote(endpoint.as_bytes()));
            field(&mut out, "Hash", reply.hash);
            field(&mut out, "HashRevision", reply.hash_revision);
            out.push('\n');
        }
        Some(out)
    }

    fn json(&self, _hex: bool) -> String {
        list(self, |EndpointHashKv { endpoint, reply }| {
            Object::new().string("Endpoint", endpoint).message("HashKV", reply)
        })
    }

    fn table(&self, _hex: bool) -> Option<String> {
        let rows = self.iter().map(EndpointHashKv::row).collect();
        Some(render(&["endpoint", "hash", "hash revision"], rows))
    }
}

/// Returns a line with a JSON array, or `null` if no endpoint has answered.
fn list<T>(results: &[T], object: impl Fn(&T) -> Object) -> String {
    let mut out = match results {
        [] => "null".to_owned(),
        results => json::array(results.iter().map(|result| object(result).finish())),
    };
    out.push('\n');
    out
}

/// Returns a table. Without rows, it has no border below its header.
fn render(header: &[&str], rows: Vec<Vec<String>>) -> String {
    let table = table::render(header, &rows);
    if !rows.is_empty() {
        return table;
    }
    table.split_inclusive('\n').filter(|line| !line.starts_with('├')).collect()
}

/// Formats a size, which is never negative.
fn size(bytes: i64) -> String {
    human_bytes(u64::try_from(bytes).unwrap_or_default())
}

/// Returns which part of the db file is free, in percent. etcdctl panics if the file is empty.
fn percentage_not_in_use(reply: &StatusResponse) -> i128 {
    let in_use = i128::from(reply.db_size_in_use) * 100;
    in_use.checked_div(reply.db_size.into()).map_or(0, |percentage| 100 - percentage)
}

#[cfg(test)]
mod tests;
