//! Decides whether a member may be stopped for a restart.
//!
//! The guarantee: a member that serves may stop only if all other voters serve, and form a quorum
//! without it. A member that is merely silent may still vote, so it counts as one that serves
//! unless the others do not need it.

use pintle_proto::etcdserverpb::Member;

use crate::{Absence, Cluster, peer_ports};

/// The effect of stopping a member now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stop {
    /// It serves, and the cluster goes on without it.
    Safe,
    /// It does not serve, and the cluster does not need it.
    NotServing,
    /// It does not serve because it has no leader, which an election may change.
    NoLeader,
    /// The cluster could stop, for this reason.
    Unsafe(String),
}

/// The reason why a name selects no member.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnknownMember(pub String);

impl Cluster {
    /// Returns the member with this id in hexadecimal, or the only one with this name.
    pub fn find_member(&self, name: &str) -> Result<&Member, UnknownMember> {
        if self.members().is_empty() {
            return Err(UnknownMember(self.describe_silence()));
        }
        let is_meant = |it: &&Member| it.name == name || format!("{:x}", it.id) == name;
        let all = self.names(self.members().iter().map(|it| it.id)).unwrap_or_default();
        match self.members().iter().filter(is_meant).collect::<Vec<_>>()[..] {
            [member] => Ok(member),
            [] => Err(UnknownMember(format!("the cluster has no member {name}, only {all}"))),
            _ => Err(UnknownMember(format!("several members have the name {name}"))),
        }
    }

    /// Returns the reason why a member does not serve; `None` if it does.
    pub fn outage_of(&self, member: &Member) -> Option<String> {
        let reason = match (self.state_of(member), self.status_of(member)) {
            (None, _) => "cannot be asked, because it has no client URL of its own".to_owned(),
            (Some(state), None) => state.absence.as_ref()?.to_string(),
            (_, Some(status)) if status.leader == 0 => "has no leader".to_owned(),
            (Some(state), _) if state.has_lost_log() => "has lost its log".to_owned(),
            (Some(state), _) if state.works() => return None,
            (Some(state), _) if member.is_learner && state.write_error.is_none() => return None,
            _ => "fails to read or to write".to_owned(),
        };
        Some(format!("{} {reason}", self.name(member.id)))
    }

    /// Like [`Cluster::outage_of`], for a name or an id.
    pub fn outage_of_named(&self, name: &str) -> Option<String> {
        self.find_member(name).map_or_else(|unknown| Some(unknown.0), |it| self.outage_of(it))
    }

    /// Returns the reason why not all voters serve; `None` if they do.
    pub fn outage_of_voters(&self) -> Option<String> {
        match self.members() {
            [] => Some(self.describe_silence()),
            _ => self.voters().find_map(|voter| self.outage_of(voter)),
        }
    }

    /// Returns the reason why the cluster is too small to serve without a member.
    pub fn downtime_without(&self, member: &Member) -> Option<String> {
        let text = format!(
            "with fewer than three voting members, the cluster pauses while {} restarts",
            self.name(member.id)
        );
        (!member.is_learner && self.voters().count() < 3).then_some(text)
    }

    /// Judges the stop of a member. It leaves [`Cluster::downtime_without`] to the caller.
    pub fn effect_of_stopping(&self, member: &Member) -> Stop {
        let others = || self.voters().filter(|it| it.id != member.id);
        let Some(own_outage) = self.outage_of(member) else {
            let closed_port = || others().find_map(|it| peer_ports::closed_port(self, it));
            let outage = others().find_map(|it| self.outage_of(it));
            return outage.or_else(|| Some(closed_port()?.text)).map_or(Stop::Safe, Stop::Unsafe);
        };
        let serving = others().filter(|it| self.outage_of(it).is_none()).count();
        let is_known =
            self.status_of(member).is_some() || peer_ports::is_disconnected(self, member);
        let has_no_data = matches!(self.absence_of(member), Some(Absence::WaitsWithoutData(_)));
        let is_refusing = matches!(self.absence_of(member), Some(Absence::RefusesLogin { .. }));
        let all_others_serve = serving == others().count();
        if has_no_data || (serving > self.voters().count() / 2 && (all_others_serve || is_known)) {
            Stop::NotServing
        } else if self.has_no_leader(member)
            || (serving == 0 && !is_refusing && others().any(|it| self.has_no_leader(it)))
        {
            Stop::NoLeader
        } else {
            Stop::Unsafe(format!("the cluster may depend on its vote, although {own_outage}"))
        }
    }

    /// Returns whether no member has served yet, and one says that it waits for a quorum.
    pub fn is_waiting_for_quorum(&self) -> bool {
        let mut absences = self.endpoints.iter().flat_map(|state| &state.absence);
        let is_waiting = absences.any(|absence| *absence == Absence::WaitsForQuorum);
        is_waiting && self.members().is_empty() && !self.refuses_login()
    }

    fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members().iter().filter(|member| !member.is_learner)
    }

    /// Returns whether a member says itself that it has no leader.
    fn has_no_leader(&self, member: &Member) -> bool {
        self.status_of(member).is_some_and(|status| status.leader == 0)
            || self.absence_of(member) == Some(&Absence::WaitsForQuorum)
    }
}
