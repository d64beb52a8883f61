//! `make-mirror`: copies the keys of a cluster to another one, and follows their changes.

mod report;

use std::time::Duration;

use pintle_cli::{FlagKind, flag};
use pintle_client::{HttpClient, HttpOptions, Options, User};
use pintle_mirror::v2::Migration;
use pintle_mirror::v3::{Goal, Mirror, Session, Source, Target};
use pintle_net::TlsInfo;

use self::report::Output;
use super::signals::Signals;
use super::{Command, UTILITY};
use crate::settings::{dial_timeout, read_user, tls};
use crate::v2_migration::report::{format_comparison, new_report};
use crate::{Context, Error};

/// `make-mirror`.
pub(super) const COMMAND: Command = Command {
    usage: "make-mirror [options] <destination>",
    short: "Copies keys to another cluster, and follows their changes",
    group: UTILITY,
    flags: &[
        flag(
            "dest-cacert",
            FlagKind::Path,
            "",
            "file with the CAs that may sign the destination's certificate",
        ),
        flag(
            "dest-cert",
            FlagKind::Path,
            "",
            "file with the client certificate for the destination",
        ),
        flag(
            "dest-insecure-transport",
            FlagKind::Bool,
            "true",
            "reach the destination without TLS, unless its URL or certificates ask for it",
        ),
        flag("dest-key", FlagKind::Path, "", "file with the private key of --dest-cert"),
        flag(
            "dest-password",
            FlagKind::Text,
            "",
            "password of --dest-user, which is then taken as a name only",
        ),
        flag("dest-prefix", FlagKind::Text, "", "replace --prefix with this in the copied keys"),
        flag(
            "dest-user",
            FlagKind::Text,
            "",
            "log in at the destination as name or name:password; asks for a missing password",
        ),
        flag("drain", FlagKind::Bool, "", "copy all changes that exist at the start, and exit"),
        flag(
            "max-txn-ops",
            FlagKind::Uint(64),
            "128",
            "most changes to send in one transaction; keep it within the destination's limit",
        ),
        flag("no-dest-prefix", FlagKind::Bool, "", "remove --prefix from the copied keys"),
        flag("prefix", FlagKind::Text, "", "copy only keys that begin with this"),
        flag(
            "resync",
            FlagKind::Bool,
            "",
            "overwrite and delete copies even if the source was wiped or restored",
        ),
        flag(
            "rev",
            FlagKind::Int,
            "",
            "skip the first full copy, and follow changes from this revision on",
        ),
        flag("skip-hidden", FlagKind::Bool, "", "let --v2 --drain succeed without hidden keys"),
        flag("v2", FlagKind::Bool, "", "mirror the keys of the v2 API; --prefix is a directory"),
    ],
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

/// The time limit for a call to the destination.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The time without writes of v2 keys that `--drain` requires.
const V2_QUIET_TIME: Duration = Duration::from_secs(10);

async fn run(context: &mut Context) -> Result<(), Error> {
    if context.arguments().words.len() != 1 {
        return Err(Error::bad_arguments("make-mirror takes one destination argument"));
    }
    let flags = context.flags();
    let prefix = flags.text("prefix").to_owned();
    let target_prefix = match (flags.bool("no-dest-prefix"), flags.text("dest-prefix")) {
        (true, "") => String::new(),
        (true, _) => {
            return Err(Error::bad_arguments(
                "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
            ));
        }
        (false, "") => prefix.clone(),
        (false, target_prefix) => target_prefix.to_owned(),
    };
    let start = flags.int("rev");
    // There are no changes before revision 2, so all keys are copied as in etcdctl.
    let start = if start <= 1 { 0 } else { start };
    let goal = Goal { start, drain: flags.bool("drain"), resync: flags.bool("resync") };
    if goal.resync && start != 0 {
        return Err(Error::bad_arguments("--resync copies all keys: leave out --rev"));
    }
    let max_operations = match usize::try_from(flags.uint("max-txn-ops")) {
        Ok(0) | Err(_) => usize::MAX,
        Ok(limit) => limit,
    };
    let is_v2 = flags.bool("v2");
    if is_v2 && (flags.is_given("rev") || flags.is_given("max-txn-ops")) {
        return Err(Error::bad_arguments("--rev and --max-txn-ops have no effect with --v2"));
    }
    if !is_v2 && flags.bool("skip-hidden") {
        return Err(Error::bad_arguments("--skip-hidden has no effect without --v2"));
    }
    let options = target_options(context).await?;
    if is_v2 {
        return mirror_v2(context, &prefix, options, &target_prefix, goal).await;
    }
    let client = context.client_without_timeout().await?;
    let timeout = context.flags().duration("command-timeout").to_std();
    let source = Source::new(client, http_client(context, None).await?, &prefix, timeout);
    let mut signals = Signals::new()?;
    let session = Session::start(options.clone()).await?;
    let target = Target::new(options, &prefix, &target_prefix, max_operations)?;
    let mut output = Output::new(context.streams());
    let mut mirror = Mirror::new(source, target, &session, goal, &mut output);
    let result = tokio::select! {
        result = mirror.run() => result.map_err(Error::from),
        code = signals.next() => Err(Error::with_code(code, "")),
    };
    session.end().await;
    result
}

/// Returns the options of the client for the destination.
async fn target_options(context: &mut Context) -> Result<Options, Error> {
    let flags = context.flags();
    let (user, password) = (flags.text("dest-user"), flags.text("dest-password"));
    let (user, password) = (user.to_owned(), password.to_owned());
    let user = read_user(context, user, password, "Destination Password: ").await?;
    let flags = context.flags();
    let destination = context.arguments().text(0).unwrap_or_default();
    let endpoints = pintle_client::split_endpoints(&[destination]);
    let info = TlsInfo {
        cert_file: flags.path("dest-cert").to_owned(),
        key_file: flags.path("dest-key").to_owned(),
        trusted_ca_file: flags.path("dest-cacert").to_owned(),
        ..TlsInfo::default()
    };
    let by_default = info != TlsInfo::default() || !flags.bool("dest-insecure-transport");
    Ok(Options {
        endpoints,
        dial_timeout: dial_timeout(flags),
        request_timeout: REQUEST_TIMEOUT,
        keepalive_time: Duration::ZERO,
        keepalive_timeout: Duration::ZERO,
        user,
        tls: tls(&info, by_default, &["h2"])?,
    })
}

/// Returns a client for HTTP/1.1 requests to the source.
async fn http_client(context: &mut Context, user: Option<User>) -> Result<HttpClient, Error> {
    let options = HttpOptions { tls: context.http_tls().await?, user };
    let client = HttpClient::new(context.endpoints().await?, options);
    client.map_err(|error| Error::bad_connection(error.to_string()))
}

/// Mirrors a directory of v2 keys.
async fn mirror_v2(
    context: &mut Context,
    directory: &str,
    target: Options,
    target_prefix: &str,
    goal: Goal,
) -> Result<(), Error> {
    let user = context.user().await?;
    let source = http_client(context, user).await?;
    let migration =
        Migration::new(source, directory, target, target_prefix, goal.resync, new_report);
    if !goal.drain {
        match migration.follow().await? {}
    }
    let skips_hidden = context.flags().bool("skip-hidden");
    let comparison = migration.finish(V2_QUIET_TIME, skips_hidden).await?;
    context.write(format_comparison(&comparison).as_bytes())?;
    if comparison.is_equal() { Ok(()) } else { Err(Error::reported()) }
}
