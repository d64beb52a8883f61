//! The summary of a cluster that `pintle status -w json` prints.

use pintle_print::finding::Findings;
use pintle_print::json::{self, Object};
use pintle_proto::etcdserverpb::Member;

use crate::{Cluster, backups, way_back};

impl Cluster {
    /// Returns one line of JSON. A value that is not known is `null`.
    pub fn overview_json(&self) -> String {
        let text = |text: Option<String>| optional(text.as_deref().map(json::string));
        let members = self.members().iter().map(|member| self.member_json(member));
        let alarms = self.alarm_names().into_iter().map(json::string);
        let findings = Findings::new(crate::findings(self));
        Object::new()
            .raw("members", &json::array(members))
            .raw("leader", &text(self.leader().map(|id| self.name(id))))
            .raw("alarms", &json::array(alarms))
            .raw("auth_enabled", &optional(self.access.as_ref().and_then(|it| it.is_enabled)))
            .raw("backup_age_seconds", &optional(backups::age_seconds(self)))
            .raw("return_to_etcd", &text(way_back::version(self).map(|it| it.to_string())))
            .raw("findings", &findings.json_array())
            .line()
    }

    fn member_json(&self, member: &Member) -> String {
        let urls = |urls: &[String]| json::array(urls.iter().map(|url| json::string(url)));
        let status = self.status_of(member);
        let program = if self.may_run_pintle(member) { "pintle" } else { "etcd" };
        Object::new()
            .string("id", &format!("{:x}", member.id))
            .string("name", &member.name)
            .raw("client_urls", &urls(&member.client_urls))
            .raw("peer_urls", &urls(&member.peer_urls))
            .bool("is_learner", member.is_learner)
            .string("state", self.state_name(member))
            .bool("serves", self.outage_of(member).is_none())
            .raw("program", &optional(status.map(|_| json::string(program))))
            .raw("version", &optional(status.map(|it| json::string(&it.version))))
            .raw("lag", &optional(status.map(|it| self.lag(it))))
            .raw("db_bytes", &optional(status.map(|it| it.db_size)))
            .raw("quota_bytes", &optional(status.map(|it| it.db_size_quota).filter(|it| *it > 0)))
            .finish()
    }
}

fn optional(json: Option<impl ToString>) -> String {
    json.map_or_else(|| "null".to_owned(), |json| json.to_string())
}
