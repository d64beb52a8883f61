//! Members that find their place in the cluster by themselves.

use anyhow::Context as _;

use super::{Cluster, TIMEOUT, loopback, name_of};
use crate::server::Server;
use crate::time;

impl Cluster {
    /// Starts a member of pintle that knows only this URL, and returns its index at once.
    pub fn join_member(&mut self, url: &str, flags: &[&str]) -> anyhow::Result<usize> {
        let index =
            self.prepare_member(&Server::pintle(), loopback(pintle_testkit::free_port()))?;
        let identity = vec![
            format!("--name={}", name_of(index)),
            format!("--initial-advertise-peer-urls={}", self.peer_url(index)),
            format!("--join={url}"),
        ];
        self.members[index].member.set_identity(identity);
        flags.iter().for_each(|flag| self.add_flag(index, flag));
        self.restart_without_waiting(index).map(|()| index)
    }

    /// Adds a learner of pintle that serves clients, and waits until it does.
    pub fn add_serving_learner(&mut self) -> anyhow::Result<usize> {
        let index =
            self.prepare_member(&Server::pintle(), loopback(pintle_testkit::free_port()))?;
        self.register_member(index, true)?;
        self.add_flag(index, "--learner-serves-clients");
        self.restart(index).map(|()| index)
    }

    /// Starts a copy of a member's machine without its data, and returns its index at once. As with
    /// a copied hosts file, the peer URL leads the copy to itself, and all others to the original.
    pub fn start_clone(&mut self, original: usize) -> anyhow::Result<usize> {
        let index = self.prepare_clone(original)?;
        self.restart_without_waiting(index).map(|()| index)
    }

    /// The same, with a copy of the member's data.
    pub fn start_copy(&mut self, original: usize) -> anyhow::Result<usize> {
        let index = self.prepare_clone(original)?;
        let data_dir = self.member(index).data_dir();
        data_dir.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        self.copy_data(original, &data_dir)?;
        self.restart_without_waiting(index).map(|()| index)
    }

    fn prepare_clone(&mut self, original: usize) -> anyhow::Result<usize> {
        let server = self.member(original).server().clone();
        let index = self.prepare_member(&server, loopback(pintle_testkit::free_port()))?;
        let identity = self.member(original).identity().to_vec();
        self.members[index].member.set_identity(identity);
        self.links().redirect(index, original, self.member(index).peer_address());
        Ok(index)
    }

    /// Kills a member, removes its data, and starts it again. Returns at once.
    pub fn restart_empty(&mut self, index: usize) -> anyhow::Result<()> {
        self.kill(index)?;
        self.wipe(index)?;
        self.restart_without_waiting(index)
    }

    /// Waits until a member serves as a voter. Returns its id.
    pub fn wait_until_voter(&self, index: usize) -> anyhow::Result<u64> {
        let is_ready = || self.member(index).get("/readyz").is_ok_and(|(code, _)| code == 200);
        let status = time::wait_until(TIMEOUT, || is_ready().then(|| self.status(index))?);
        let header = status.and_then(|status| status.header);
        Ok(header.with_context(self.context(index, "no vote of"))?.member_id)
    }

    /// Waits until a member answers that it waits for its cluster, with these words in the reason.
    pub fn wait_for_reason(&self, index: usize, words: &str) -> anyhow::Result<()> {
        let says = |(code, text): (u16, String)| code == 503 && text.contains(words);
        let said = || self.member(index).get("/readyz").is_ok_and(says).then_some(());
        time::wait_until(TIMEOUT, said).with_context(self.context(index, "no such reason from"))
    }
}
