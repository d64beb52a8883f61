//! `elect`: takes part in an election, or shows its leaders.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use bytes::Bytes;
use pintle_cli::{FlagKind, flag};
use pintle_proto::etcdserverpb::{RangeResponse, TxnRequest};
use pintle_proto::{prefix_end, txn};

use super::session::{Session, wait_for_change};
use super::signals::Signals;
use super::{CONCURRENCY, Command};
use crate::{Context, Error};

/// The time of the lease, in seconds.
const TTL: i64 = 60;
const EXPIRED: &str = "elect: session expired";

/// `elect`.
pub(super) const COMMAND: Command = Command {
    usage: "elect <election-name> [proposal]",
    short: "Runs for leader of an election, or follows its leaders",
    group: CONCURRENCY,
    flags: &[
        flag("listen", FlagKind::Bool, "", "print each new leader instead of running").letter('l')
    ],
    run: Some(|context| Box::pin(elect(context))),
    ..Command::EMPTY
};

async fn elect(context: &mut Context) -> Result<(), Error> {
    let words = context.arguments().words.clone();
    let problem = match (words.as_slice(), context.flags().bool("listen")) {
        ([name], true) => return observe(context, name).await,
        ([name, proposal], false) => return campaign(context, name, proposal).await,
        ([_], false) => "no proposal argument but -l not set",
        ([_, _], true) => "proposal given but -l is set",
        _ => "elect takes one election name argument and an optional proposal argument",
    };
    Err(Error::bad_arguments(problem))
}

/// Waits to become the leader, and remains it until a signal arrives.
async fn campaign(context: &mut Context, name: &OsStr, proposal: &OsStr) -> Result<(), Error> {
    let session = Session::start(context, name, TTL).await?;
    let mut signals = Signals::new()?;
    let elected = tokio::select! {
        elected = win(&session, Bytes::copy_from_slice(proposal.as_bytes())) => elected,
        _ = signals.next() => Err(Error::failed("context canceled")),
    };
    match elected {
        Ok(key) => session.hold(context, &mut signals, &key, EXPIRED).await,
        Err(error) => {
            // The first error is reported.
            let _ = session.delete_key(context).await;
            Err(error)
        }
    }
}

/// Adds the session's key to the candidates, waits until it is the first, and returns it.
async fn win(session: &Session, proposal: Bytes) -> Result<RangeResponse, Error> {
    let request = TxnRequest {
        compare: vec![txn::has_create_revision(&session.key, 0)],
        success: vec![session.put(proposal)],
        failure: vec![txn::range(session.get())],
    };
    let reply = session.client.write(&request).await?;
    let revision = reply.header.unwrap_or_default().revision;
    let created = txn::first_kv(&reply.responses, 0).map_or(revision, |own| own.create_revision);
    session.wait_for_turn(created).await?.ok_or_else(|| Error::failed(EXPIRED))
}

/// Prints each leader until a signal arrives.
async fn observe(context: &mut Context, name: &OsStr) -> Result<(), Error> {
    let session = Session::start(context, name, TTL).await?;
    let mut signals = Signals::new()?;
    tokio::select! {
        result = show_leaders(context, &session) => result,
        _ = signals.next() => Ok(()),
    }
}

/// Prints each leader and its new proposals. Ends only with an error.
async fn show_leaders(context: &mut Context, session: &Session) -> Result<(), Error> {
    let lost = |_: pintle_client::Error| Error::failed("elect: observer lost");
    let mut shown_revision = 0;
    loop {
        let reply = session.client.read(&session.get_owner()).await;
        let RangeResponse { header, kvs, .. } = reply.map_err(lost)?;
        let revision = header.unwrap_or_default().revision;
        let (key, range_end) = match kvs.into_iter().next() {
            Some(leader) => {
                let key = leader.key.clone();
                if leader.mod_revision != shown_revision {
                    shown_revision = leader.mod_revision;
                    let kvs = vec![leader];
                    context.print(&RangeResponse { header, kvs, ..Default::default() }).await?;
                    context.flush()?;
                }
                (key, Bytes::new())
            }
            // The first candidate becomes the leader.
            None => (session.prefix.clone(), prefix_end(&session.prefix)),
        };
        wait_for_change(&session.client, key, range_end, revision).await.map_err(lost)?;
    }
}
