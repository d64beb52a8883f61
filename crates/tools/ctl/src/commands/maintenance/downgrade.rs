use pintle_print::cluster::Downgrade;
use pintle_proto::etcdserverpb::DowngradeRequest;
use pintle_proto::etcdserverpb::downgrade_request::DowngradeAction;

use super::{Command, MAINTENANCE};
use crate::{Context, Error};

/// `downgrade`.
pub(in crate::commands) const DOWNGRADE: Command = Command {
    usage: "downgrade <TARGET_VERSION>",
    short: "Prepares a cluster for the previous minor version",
    group: MAINTENANCE,
    commands: &[
        Command {
            usage: "validate <TARGET_VERSION>",
            short: "Tests whether the cluster can go to a version, and changes nothing",
            run: Some(|context| Box::pin(downgrade(context, DowngradeAction::Validate))),
            ..Command::EMPTY
        },
        Command {
            usage: "enable <TARGET_VERSION>",
            short: "Lowers the cluster's version, so that older members can start",
            run: Some(|context| Box::pin(downgrade(context, DowngradeAction::Enable))),
            ..Command::EMPTY
        },
        Command {
            usage: "cancel",
            short: "Calls off a downgrade that was enabled",
            run: Some(|context| Box::pin(downgrade(context, DowngradeAction::Cancel))),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

async fn downgrade(context: &mut Context, action: DowngradeAction) -> Result<(), Error> {
    let version = match action {
        DowngradeAction::Cancel => String::new(),
        DowngradeAction::Validate | DowngradeAction::Enable => target_version(context)?,
    };
    let client = context.client().await?;
    let request = DowngradeRequest { action: action.into(), version };
    let reply = client.write(&request).await?;
    context.print(&Downgrade { action, reply }).await
}

fn target_version(context: &Context) -> Result<String, Error> {
    let problem = match context.arguments().words.as_slice() {
        [] => "TARGET_VERSION not provided",
        [version] if version.is_empty() => "target version not provided",
        [version] => return Ok(version.to_string_lossy().into_owned()),
        _ => "too many arguments",
    };
    Err(Error::bad_arguments(problem))
}
