//! The summary of a cluster that `pintle status` prints, in 80 columns.

use std::collections::BTreeSet;

use pintle_goformat::human_bytes;
use pintle_print::finding::Severity;
use pintle_proto::etcdserverpb::{Member, StatusResponse};

use crate::{Cluster, backups, way_back};

const LINE_WIDTH: usize = 80;
const NAME_WIDTH: usize = 16;
const ADDRESS_WIDTH: usize = 23;

impl Cluster {
    /// Returns the leader, according to a member whose read a quorum has confirmed.
    pub fn leader(&self) -> Option<u64> {
        let confirmed = self.answering().filter(|(state, _)| !matches!(state.read, Some(Err(_))));
        let statuses = confirmed.map(|(_, status)| status).filter(|status| status.leader != 0);
        statuses.max_by_key(|status| status.raft_term).map(|status| status.leader)
    }

    /// Returns the error for a cluster in which nobody has answered.
    pub fn describe_silence(&self) -> String {
        let mut text = "no member reports its status".to_owned();
        for state in &self.endpoints {
            text.extend(state.absence.iter().map(|it| format!("\n  {} {it}", state.endpoint)));
        }
        text + "\n`pintle diagnose` has the remedies."
    }

    /// Returns a line for each member, and some about the whole cluster.
    pub fn overview(&self) -> String {
        let mut rows = vec![["MEMBER", "ADDRESS", "ROLE", "LAG", "SPACE"].map(str::to_owned)];
        rows.extend(self.members().iter().map(|member| self.row(member)));
        rows[1..].sort();
        // The state of an absent member takes the place of the last three columns.
        let width = |at: usize| {
            let cells = rows.iter().filter(|row| at < 2 || !row[4].is_empty());
            cells.map(|row| row[at].chars().count()).max().unwrap_or(0)
        };
        let [names, addresses, roles, lags] = [0, 1, 2, 3].map(width);
        let mut text = String::new();
        for [name, address, role, lag, space] in &rows {
            let line = format!(
                "{name:names$}  {address:addresses$}  {role:roles$}  {lag:>lags$}  {space}"
            );
            text += &format!("{}\n", line.trim_end());
        }
        text += &format!("\nLeader:  {}\n", self.describe_leader());
        text += &format!("Alarms:  {}\n", self.describe_alarms());
        text += &format!("Auth:    {}\n", crate::access::summary(self));
        text += &format!("Backup:  {}\n", backups::summary(self));
        if let Some(lines) = way_back::summary(self) {
            text += &format!("Return:  {}\n", lines.join("\n         "));
        }
        text + &self.describe_worst_finding().unwrap_or_default()
    }

    fn describe_worst_finding(&self) -> Option<String> {
        let mut findings = crate::findings(self);
        findings.retain(|finding| finding.severity != Severity::Info);
        let worst = findings.iter().min_by_key(|finding| finding.severity)?;
        let more = match findings.len() - 1 {
            0 => String::new(),
            1 => ", and 1 more finding".to_owned(),
            count => format!(", and {count} more findings"),
        };
        let text = format!("{}: {}.", worst.severity, worst.text);
        Some(format!("\n{}\n", wrap(&format!("{text} `pintle diagnose` has the remedy{more}."))))
    }

    fn row(&self, member: &Member) -> [String; 5] {
        let name = shorten(&self.name(member.id), NAME_WIDTH);
        let address = member.client_urls.first().and_then(|url| url.split("://").last());
        let address = shorten(address.unwrap_or("-"), ADDRESS_WIDTH);
        let state = self.state_name(member).to_owned();
        let Some(status) = self.status_of(member) else {
            return [name, address, state, String::new(), String::new()];
        };
        let used = human_bytes(status.db_size.unsigned_abs());
        let space = match status.db_size_quota {
            quota @ 1.. => format!("{used} of {}", human_bytes(quota.unsigned_abs())),
            _ => used,
        };
        [name, address, state, self.lag(status).to_string(), space]
    }

    /// Returns the role of a member, or the reason why it reports no status.
    pub(crate) fn state_name(&self, member: &Member) -> &'static str {
        let Some(status) = self.status_of(member) else {
            return match self.absence_of(member) {
                Some(absence) => absence.state(),
                None if member.name.is_empty() => "not started",
                None => "not asked",
            };
        };
        match self.leader() {
            _ if member.is_learner => "learner",
            Some(id) if id == member.id => "leader",
            Some(_) if status.leader != 0 => "follower",
            _ => "no leader",
        }
    }

    /// Returns the number of log entries by which a member is behind.
    pub(crate) fn lag(&self, status: &StatusResponse) -> u64 {
        let newest = self.answering().map(|(_, status)| status.raft_applied_index).max();
        newest.unwrap_or_default() - status.raft_applied_index
    }

    pub(crate) fn alarm_names(&self) -> BTreeSet<&'static str> {
        self.alarms.iter().map(|alarm| alarm.alarm().as_str_name()).collect()
    }

    fn describe_leader(&self) -> String {
        if let Some(id) = self.leader() {
            return shorten(&self.name(id), 4 * NAME_WIDTH);
        }
        let count = self.members().iter().filter(|member| !member.is_learner).count();
        format!(
            "none. It needs {} of the {count} voting members to run and reach each other.",
            count / 2 + 1
        )
    }

    fn describe_alarms(&self) -> String {
        let names = self.alarm_names();
        match (names.is_empty(), self.leader()) {
            (true, Some(_)) => "none".to_owned(),
            (true, None) => "unknown without a leader".to_owned(),
            (false, _) => Vec::from_iter(names).join(", ") + ", so writes are refused",
        }
    }
}

/// Breaks a text into lines between its words.
fn wrap(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < LINE_WIDTH => {
                *line += &format!(" {word}");
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines.join("\n")
}

/// Leaves out the middle of a long text, since names tend to differ at one of their ends.
fn shorten(text: &str, width: usize) -> String {
    let mut letters: Vec<_> = text.chars().filter(|letter| !letter.is_control()).collect();
    if let Some(excess @ 1..) = letters.len().checked_sub(width) {
        letters.splice(width / 2..=width / 2 + excess, ['~']);
    }
    letters.into_iter().collect()
}
