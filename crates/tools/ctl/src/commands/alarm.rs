//! `alarm`: lists and disarms alarms.

use pintle_client::ClusterClient;
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{AlarmRequest, AlarmResponse};

use super::words::exactly;
use super::{Command, MAINTENANCE};
use crate::{Context, Error};

/// `alarm`.
pub(super) const COMMAND: Command = Command {
    usage: "alarm <subcommand>",
    short: "Shows and clears alarms about full or corrupt members",
    group: MAINTENANCE,
    commands: &[
        Command {
            usage: "disarm",
            short: "Clears the alarms of all members; one returns if its cause remains",
            run: Some(|context| Box::pin(disarm(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "list",
            short: "Shows which members have raised NOSPACE or CORRUPT",
            run: Some(|context| Box::pin(list(context))),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

async fn disarm(context: &mut Context) -> Result<(), Error> {
    let [] = exactly(context.arguments(), "alarm disarm command accepts no arguments")?;
    let client = context.client().await?;
    // The result has no header, as that of etcdctl.
    let mut disarmed = AlarmResponse::default();
    for alarm in active_alarms(&client).await?.alarms {
        let request = AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        };
        let reply = client.read(&request).await?;
        disarmed.alarms.extend(reply.alarms);
    }
    context.print(&disarmed).await
}

async fn list(context: &mut Context) -> Result<(), Error> {
    let [] = exactly(context.arguments(), "alarm list command accepts no arguments")?;
    let client = context.client().await?;
    let alarms = active_alarms(&client).await?;
    context.print(&alarms).await
}

/// Asks for the alarms of all members.
pub(super) async fn active_alarms(
    client: &ClusterClient,
) -> Result<AlarmResponse, pintle_client::Error> {
    let request = AlarmRequest { action: AlarmAction::Get.into(), ..AlarmRequest::default() };
    client.read(&request).await
}
