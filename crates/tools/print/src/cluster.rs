//! Replies about members, alarms, the leader and downgrades. Pass those to `member list` and
//! `alarm` themselves to [`Style::print`](crate::Style::print). For the others there are types with
//! what the reply lacks.

use std::fmt::Write as _;

use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::downgrade_request::DowngradeAction;
use pintle_proto::etcdserverpb::{
    AlarmMember, AlarmResponse, AlarmType, DowngradeResponse, Member, MemberAddResponse,
    MemberListResponse, MemberPromoteResponse, MemberRemoveResponse, MemberUpdateResponse,
    MoveLeaderResponse, ResponseHeader,
};

use crate::json::Object;
use crate::text::{field, header_fields, id, quote};
use crate::{Printable, json, table};

impl Printable for MemberListResponse {
    fn simple(&self, _hex: bool) -> String {
        self.members.iter().map(|member| member_row(member).join(", ") + "\n").collect()
    }

    fn fields(&self, hex: bool) -> Option<String> {
        let mut out = header_fields(self.header, hex);
        for member in &self.members {
            field(&mut out, "ID", id(member.id, hex));
            field(&mut out, "Name", quote(member.name.as_bytes()));
            let mut urls = |name, urls: &[String]| {
                urls.iter().for_each(|url| field(&mut out, name, quote(url.as_bytes())));
            };
            urls("PeerURL", &member.peer_urls);
            urls("ClientURL", &member.client_urls);
            field(&mut out, "IsLearner", member.is_learner);
            out.push('\n');
        }
        Some(out)
    }

    fn json(&self, hex: bool) -> String {
        if !hex {
            return json::line(self);
        }
        hex_reply(self.header).raw("members", &hex_members(&self.members)).line()
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.encode_to_vec())
    }

    fn table(&self, _hex: bool) -> Option<String> {
        let header = ["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"];
        let rows: Vec<Vec<String>> =
            self.members.iter().map(|member| member_row(member).to_vec()).collect();
        Some(table::render(&header, &rows))
    }
}

/// The result of `member add`. Plain text has the environment variables for the new member.
#[derive(Debug, Clone, PartialEq)]
pub struct MemberAdd {
    /// The name from the command line.
    pub name: String,
    /// `--peer-urls`, as given.
    pub peer_urls: String,
    /// The server's reply.
    pub reply: MemberAddResponse,
}

impl MemberAdd {
    /// Returns the value of `ETCD_INITIAL_CLUSTER`.
    fn initial_cluster(&self) -> String {
        let new_id = self.reply.member.as_ref().map(|member| member.id);
        let urls = self.reply.members.iter().flat_map(|member| {
            let name = if Some(member.id) == new_id { &self.name } else { &member.name };
            member.peer_urls.iter().map(move |url| format!("{name}={url}"))
        });
        urls.collect::<Vec<_>>().join(",")
    }
}

impl Printable for MemberAdd {
    fn simple(&self, _hex: bool) -> String {
        let (id, is_learner) =
            self.reply.member.as_ref().map_or((0, false), |member| (member.id, member.is_learner));
        let role = if is_learner { " as learner" } else { "" };
        format!(
            "Member {id:16x} added{role} to cluster {:16x}\n\n\
             ETCD_NAME={}\n\
             ETCD_INITIAL_CLUSTER={}\n\
             ETCD_INITIAL_ADVERTISE_PEER_URLS={}\n\
             ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
            cluster_id(self.reply.header),
            quote(self.name.as_bytes()),
            quote(self.initial_cluster().as_bytes()),
            quote(self.peer_urls.as_bytes()),
        )
    }

    fn json(&self, hex: bool) -> String {
        if !hex {
            return json::line(&self.reply);
        }
        let member = self.reply.member.as_ref();
        hex_reply(self.reply.header)
            .raw("member", &member.map_or("null".to_owned(), hex_member))
            .raw("members", &hex_members(&self.reply.members))
            .line()
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.reply.encode_to_vec())
    }
}

/// The result of `member remove`, `update` or `promote`.
#[derive(Debug, Clone, PartialEq)]
pub struct MemberChange {
    /// The id of the member.
    id: u64,
    /// What has happened, and the preposition for the cluster.
    change: &'static str,
    /// The header and the members. All these replies have the same fields.
    reply: MemberListResponse,
}

impl MemberChange {
    /// Creates the result of `member remove`.
    pub fn removed(id: u64, reply: MemberRemoveResponse) -> Self {
        let reply = MemberListResponse { header: reply.header, members: reply.members };
        Self { id, change: "removed from", reply }
    }

    /// Creates the result of `member update`.
    pub fn updated(id: u64, reply: MemberUpdateResponse) -> Self {
        let reply = MemberListResponse { header: reply.header, members: reply.members };
        Self { id, change: "updated in", reply }
    }

    /// Creates the result of `member promote`.
    pub fn promoted(id: u64, reply: MemberPromoteResponse) -> Self {
        let reply = MemberListResponse { header: reply.header, members: reply.members };
        Self { id, change: "promoted in", reply }
    }
}

impl Printable for MemberChange {
    fn simple(&self, _hex: bool) -> String {
        let cluster = cluster_id(self.reply.header);
        format!("Member {:16x} {} cluster {cluster:16x}\n", self.id, self.change)
    }

    fn json(&self, hex: bool) -> String {
        self.reply.json(hex)
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        self.reply.protobuf()
    }
}

impl Printable for AlarmResponse {
    fn simple(&self, _hex: bool) -> String {
        self.alarms.iter().map(|alarm| alarm_text(alarm) + "\n").collect()
    }

    fn fields(&self, hex: bool) -> Option<String> {
        let mut out = header_fields(self.header, hex);
        for alarm in &self.alarms {
            field(&mut out, "MemberID", id(alarm.member_id, hex));
            field(&mut out, "AlarmType", alarm_type(alarm.alarm));
            out.push('\n');
        }
        Some(out)
    }

    fn json(&self, _hex: bool) -> String {
        json::line(self)
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.encode_to_vec())
    }
}

/// The result of `move-leader`.
#[derive(Debug, Clone, PartialEq)]
pub struct MoveLeader {
    /// The id of the previous leader.
    pub from: u64,
    /// The id of the new leader.
    pub to: u64,
    /// The server's reply.
    pub reply: MoveLeaderResponse,
}

impl Printable for MoveLeader {
    fn simple(&self, _hex: bool) -> String {
        format!("Leadership transferred from {:x} to {:x}\n", self.from, self.to)
    }

    fn json(&self, _hex: bool) -> String {
        json::line(&self.reply)
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.reply.encode_to_vec())
    }
}

/// The result of `downgrade validate`, `enable` or `cancel`.
#[derive(Debug, Clone, PartialEq)]
pub struct Downgrade {
    /// The action of the request.
    pub action: DowngradeAction,
    /// The server's reply.
    pub reply: DowngradeResponse,
}

impl Printable for Downgrade {
    fn simple(&self, _hex: bool) -> String {
        let action = match self.action {
            DowngradeAction::Validate => "validate",
            DowngradeAction::Enable => "enable",
            DowngradeAction::Cancel => "cancel",
        };
        format!("Downgrade {action} success, cluster version {}\n", self.reply.version)
    }

    fn json(&self, _hex: bool) -> String {
        json::line(&self.reply)
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.reply.encode_to_vec())
    }
}

/// Returns the cells of a member in the list.
fn member_row(member: &Member) -> [String; 6] {
    let status = if member.name.is_empty() { "unstarted" } else { "started" };
    [
        id(member.id, true),
        status.to_owned(),
        member.name.clone(),
        member.peer_urls.join(","),
        member.client_urls.join(","),
        member.is_learner.to_string(),
    ]
}

fn cluster_id(header: Option<ResponseHeader>) -> u64 {
    header.unwrap_or_default().cluster_id
}

/// Returns the start of a reply about members with `--hex`, where ids are strings.
fn hex_reply(header: Option<ResponseHeader>) -> Object {
    Object::new().raw("header", &header.map_or("null".to_owned(), hex_header))
}

/// Returns the members of a reply with `--hex`, which are not omitted if there are none.
fn hex_members(members: &[Member]) -> String {
    json::array(members.iter().map(hex_member))
}

fn hex_header(header: ResponseHeader) -> String {
    let others = ResponseHeader { cluster_id: 0, member_id: 0, ..header };
    Object::new()
        .string("cluster_id", &id(header.cluster_id, true))
        .string("member_id", &id(header.member_id, true))
        .fields(&others)
        .finish()
}

fn hex_member(member: &Member) -> String {
    let others = Member { id: 0, ..member.clone() };
    Object::new().string("ID", &id(member.id, true)).fields(&others).finish()
}

/// Returns an alarm as text. The two spaces are those of etcdctl 3.7.1.
fn alarm_text(alarm: &AlarmMember) -> String {
    let mut out = String::new();
    // Writing to a String cannot fail.
    if alarm.member_id != 0 {
        let _ = write!(out, "memberID:{}", alarm.member_id);
    }
    if alarm.alarm != 0 {
        let gap = if out.is_empty() { "" } else { "  " };
        let _ = write!(out, "{gap}alarm:{}", alarm_type(alarm.alarm));
    }
    out
}

/// Returns the name of an alarm, or the number of an unknown one.
fn alarm_type(alarm: i32) -> String {
    AlarmType::try_from(alarm).map_or_else(|_| alarm.to_string(), |kind| kind.as_str_name().into())
}

#[cfg(test)]
mod tests;
