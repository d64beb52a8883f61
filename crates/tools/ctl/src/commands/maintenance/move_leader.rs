use pintle_print::cluster::MoveLeader;
use pintle_proto::etcdserverpb::{MoveLeaderRequest, StatusRequest};

use super::{Command, MAINTENANCE};
use crate::commands::words::exactly;
use crate::go_number::parse_uint;
use crate::{Context, Error};

/// `move-leader`.
pub(in crate::commands) const MOVE_LEADER: Command = Command {
    usage: "move-leader <transferee-member-id>",
    short: "Makes the member with this ID the leader",
    group: MAINTENANCE,
    run: Some(|context| Box::pin(move_leader(context))),
    ..Command::EMPTY
};

async fn move_leader(context: &mut Context) -> Result<(), Error> {
    let [target] = exactly(context.arguments(), "move-leader command needs 1 argument")?;
    let target_id = parse_uint(&target, 16).map_err(Error::bad_arguments)?;
    let (endpoints, deadline) = (context.endpoints().await?, context.deadline());
    for endpoint in &endpoints {
        let client = context.client_for(endpoint).await?.with_deadline(deadline);
        let status = client.read(&StatusRequest {}).await?;
        if status.header.unwrap_or_default().member_id != status.leader {
            continue;
        }
        let request = MoveLeaderRequest { target_id };
        let reply = client.read(&request).await?;
        return context.print(&MoveLeader { from: status.leader, to: target_id, reply }).await;
    }
    let endpoints = endpoints.join(" ");
    Err(Error::bad_arguments(format!("no leader endpoint given at [{endpoints}]")))
}
