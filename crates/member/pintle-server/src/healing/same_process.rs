//! The proof that a client URL leads to the cluster that answers at the peer URLs.
//!
//! A drill or a staging copy can have production's ids, host names and client URLs in its member
//! list. Without this proof, one of its members would remove or add a member in production.

use std::time::Duration;

use pintle_client::{ClusterClient, Error};
use pintle_node::Member;
use pintle_peer::{Dialer, member_status};
use pintle_proto::Code;
use pintle_proto::pintlepb::ProcessRequest;

/// The members of a cluster, and the way to their peer URLs.
#[derive(Clone)]
pub(super) struct Peers {
    pub(super) members: Vec<Member>,
    pub(super) dialer: Dialer,
    pub(super) timeout: Duration,
}

impl Peers {
    /// Checks that the server of a client is the process at the peer URL of its member.
    /// `member_id` is from the server's last reply. Two processes of etcd cannot be told apart.
    pub(super) async fn check_same_process(
        &self,
        client: &ClusterClient,
        member_id: u64,
    ) -> Result<(), String> {
        let (member_id, process_id) = match client.read(&ProcessRequest {}).await {
            // A balancer may have chosen another member for this call.
            Ok(reply) => (reply.header.unwrap_or_default().member_id, Some(reply.process_id)),
            Err(Error::Status { code: Code::Unimplemented, .. }) => (member_id, None),
            Err(error) => return Err(error.to_string()),
        };
        let member = self.members.iter().find(|member| member.id.0 == member_id);
        let mut problem = format!("the other members do not list its id, {member_id:x}");
        for url in member.iter().flat_map(|member| &member.peer_urls) {
            problem = match member_status::fetch_process_id(&self.dialer, url, self.timeout).await {
                Ok(at_peer_url) if at_peer_url == process_id => return Ok(()),
                Ok(_) => format!(
                    "another process answers at its peer URL {url}, so one of the two is a copy or \
                     a proxy: correct --advertise-client-urls and --join"
                ),
                Err(error) => format!("it does not answer at its peer URL {url}: {error}"),
            };
        }
        Err(problem)
    }
}
