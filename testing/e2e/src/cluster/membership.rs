//! Changes of the members and of the leader, by the API.

use anyhow::{Context as _, anyhow, ensure};
use pintle_proto::etcdserverpb::{
    Member as ListedMember, MemberAddRequest, MemberListRequest, MemberPromoteRequest,
    MemberRemoveRequest, MoveLeaderRequest,
};

use super::{Cluster, REPLY_TIMEOUT, TIMEOUT};
use crate::grpc::Status;
use crate::server::Server;
use crate::time;

impl Cluster {
    /// Returns the current list of members. Waits for an election if there is no leader.
    pub fn list_members(&self) -> anyhow::Result<Vec<ListedMember>> {
        let request = MemberListRequest { linearizable: true };
        let list = |index| self.call(index, &request).ok();
        let reply = time::wait_until(TIMEOUT, || self.running().into_iter().find_map(list));
        Ok(reply.context("no member returns the list of members")?.members)
    }

    /// Returns the list of members that one member has, without asking the leader.
    pub fn list_members_of(&self, index: usize) -> anyhow::Result<Vec<ListedMember>> {
        let request = MemberListRequest { linearizable: false };
        let reply = self.call(index, &request).map_err(|status| anyhow!("{status:?}"));
        Ok(reply.with_context(self.context(index, "no list of members from"))?.members)
    }

    /// Returns the id of a member.
    pub fn id(&self, index: usize) -> anyhow::Result<u64> {
        let url = self.peer_url(index);
        let members = self.list_members()?;
        let found = members.iter().find(|member| member.peer_urls.iter().any(|it| it == url));
        Ok(found.with_context(|| format!("no member has the URL {url}"))?.id)
    }

    /// Adds a member, starts it with an empty data directory, and waits until it is ready.
    pub fn add_member(&mut self, server: &Server, is_learner: bool) -> anyhow::Result<usize> {
        let index = self.prepare_member(server, super::loopback(pintle_testkit::free_port()))?;
        self.register_member(index, is_learner)?;
        self.restart_as(index, server)?;
        Ok(index)
    }

    /// Adds a prepared or stopped member to the cluster, and sets its flags for the next start.
    pub fn register_member(&mut self, index: usize, is_learner: bool) -> anyhow::Result<()> {
        let peer_urls = vec![self.peer_url(index).to_owned()];
        let request = MemberAddRequest { peer_urls, is_learner };
        let listed = self.retry_with_leader("adding a member", |cluster, leader| {
            match cluster.call(leader, &request) {
                // An earlier attempt has added it, but its reply was lost.
                Err(status) if status.message == "etcdserver: Peer URLs already exists" => {
                    let list = MemberListRequest { linearizable: true };
                    cluster.call(leader, &list).map(|reply| reply.members)
                }
                reply => reply.map(|reply| reply.members),
            }
        })?;
        let is_listed = |index: &usize| {
            let url = self.peer_url(*index);
            listed.iter().any(|member| member.peer_urls.iter().any(|it| it == url))
        };
        let members: Vec<_> = (0..self.size()).filter(is_listed).collect();
        self.wait_until_listed(index, &members);
        let identity = self.identity(index, &members, "existing");
        self.members[index].member.set_identity(identity);
        Ok(())
    }

    /// Gives these members time to apply the addition of a member, which asks any of them for the
    /// list and exits if it is not in it. One that is cut off or does not answer is no error.
    fn wait_until_listed(&self, index: usize, members: &[usize]) {
        let url = self.peer_url(index).to_owned();
        let is_behind = |other: &usize| {
            let list = self.list_members_of(*other);
            list.is_ok_and(|list| !list.iter().any(|member| member.peer_urls.contains(&url)))
        };
        let mut others = self.running();
        others.retain(|other| *other != index && members.contains(other));
        time::wait_until(REPLY_TIMEOUT, || (!others.iter().any(is_behind)).then_some(()));
    }

    /// Promotes a learner to a voter as soon as it has caught up.
    pub fn promote(&self, index: usize) -> anyhow::Result<()> {
        let request = MemberPromoteRequest { id: self.id(index)? };
        self.retry_with_leader("promoting a member", |cluster, leader| {
            match cluster.call(leader, &request) {
                // As above.
                Err(status) if status.message.ends_with("can only promote a learner member") => {
                    Ok(())
                }
                reply => reply.map(|_| ()),
            }
        })
    }

    /// Removes a member from the cluster. Its process is not stopped.
    pub fn remove(&self, index: usize) -> anyhow::Result<()> {
        let request = MemberRemoveRequest { id: self.id(index)? };
        self.retry_with_leader("removing a member", |cluster, leader| {
            match cluster.call(leader, &request) {
                // An earlier attempt has removed it, but its reply was lost.
                Err(status) if status.message == "etcdserver: member not found" => Ok(()),
                reply => reply.map(|_| ()),
            }
        })
    }

    /// Transfers the leadership to a member and waits until all running members know it. Begins
    /// again if another member wins an election meanwhile.
    pub fn move_leader(&self, to: usize) -> anyhow::Result<()> {
        time::repeat_until_ok(TIMEOUT, "moving the leader", || {
            let header = self.status(to).and_then(|status| status.header);
            let target_id = header.with_context(|| format!("no status of m{to}"))?.member_id;
            let leader = self.leader().context("no leader")?;
            if leader != to {
                let moved = self.call(leader, &MoveLeaderRequest { target_id });
                moved.map_err(|status| anyhow!("{status:?}"))?;
            }
            let leader = self.wait_for_leader()?;
            ensure!(leader == to, "m{leader} is the leader instead of m{to}");
            Ok(())
        })
    }

    /// Repeats a request to the leader until it succeeds. It can fail at first because the leader
    /// has changed, because a learner lags behind, or because too few members are connected.
    fn retry_with_leader<T>(
        &self,
        action: &str,
        mut request: impl FnMut(&Self, usize) -> Result<T, Status>,
    ) -> anyhow::Result<T> {
        time::repeat_until_ok(TIMEOUT, action, || {
            request(self, self.leader().ok_or_else(|| Status::unavailable("no leader"))?)
        })
    }
}
