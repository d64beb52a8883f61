//! `top`: the clients and prefixes that cause the most load.

mod live;

use std::io::IsTerminal as _;
use std::time::Duration;

use futures_util::future::join_all;
use pintle_cli::{FlagKind, flag};
use pintle_client::{ClusterClient, Error as CallError};
use pintle_print::Format;
use pintle_print::top::{ClusterLoad, Order, Top};
use pintle_proto::Code;
use pintle_proto::pintlepb::TopRequest;

use super::endpoint::{CLUSTER, endpoints};
use super::{Command, MAINTENANCE};
use crate::{Context, Error};

const MIN_INTERVAL: Duration = Duration::from_millis(100);
const MAX_INTERVAL: Duration = Duration::from_secs(60);

/// `top`.
pub(super) const COMMAND: Command = Command {
    usage: "top [options]",
    short: "Shows the clients and prefixes that cause the most load",
    long: "Shows the clients and prefixes that cause the most load, added up over all endpoints.\n\
           On a terminal, it updates the tables until you press q; otherwise it prints them once.\n\
           With auth enabled, it needs the role root. Members that run etcd cannot answer.",
    group: MAINTENANCE,
    flags: &[
        CLUSTER,
        flag("depth", FlagKind::Uint(8), "2", "number of directories in a prefix"),
        flag("interval", FlagKind::Time, "2s", "time for which the load is measured"),
        flag("once", FlagKind::Bool, "", "print the tables once, also on a terminal"),
        flag("rows", FlagKind::Uint(32), "10", "rows of each table; 0 is all"),
        flag("sort", FlagKind::Text, "all", "order: all, requests, bytes, watches or time")
            .values(&["all", "requests", "bytes", "watches", "time"]),
    ],
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

/// The endpoints, each with its own client, and the request for them.
struct Members {
    clients: Vec<(String, ClusterClient)>,
    request: TopRequest,
}

async fn run(context: &mut Context) -> Result<(), Error> {
    let (request, order) = (request(context)?, order(context)?);
    let rows = match context.flags().uint("rows") {
        0 => usize::MAX,
        rows => rows as usize,
    };
    let style = context.style().await?;
    // An unsupported format fails before the interval, not after it.
    style.print(&Top { load: &ClusterLoad::default(), order, rows })?;
    let members = Members::new(context, request).await?;
    let load = members.measure().await;
    let is_live = style.format == Format::Simple
        && !context.flags().bool("once")
        && std::io::stdout().is_terminal();
    if !load.is_empty() {
        let top = Top { load: &load, order, rows };
        if is_live {
            return live::run(context, &members, top).await;
        }
        context.print(&top).await?;
    }
    load.failure_lines().try_for_each(|line| context.write_error_line(line))?;
    if load.failure_lines().len() > 0 { Err(Error::reported()) } else { Ok(()) }
}

fn request(context: &Context) -> Result<TopRequest, Error> {
    let (interval, depth) = (context.flags().duration("interval"), context.flags().uint("depth"));
    if !(MIN_INTERVAL..=MAX_INTERVAL).contains(&interval.to_std()) {
        let text = format!("--interval must be between 100ms and 1m, not {interval}");
        return Err(Error::bad_arguments(text));
    }
    if depth == 0 {
        return Err(Error::bad_arguments("--depth must be 1 or more, not 0"));
    }
    Ok(TopRequest { interval_ms: interval.to_std().as_millis() as u64, depth })
}

fn order(context: &Context) -> Result<Order, Error> {
    let name = context.flags().text("sort");
    Order::ALL.into_iter().find(|order| order.name() == name).ok_or_else(|| {
        let names = Order::ALL.map(Order::name).join(", ");
        Error::bad_arguments(format!("--sort must be one of {names}, not {name:?}"))
    })
}

impl Members {
    async fn new(context: &mut Context, request: TopRequest) -> Result<Members, Error> {
        let timeout = context.flags().duration("command-timeout").to_std();
        let timeout = timeout + Duration::from_millis(request.interval_ms);
        let mut clients = Vec::new();
        for endpoint in endpoints(context).await? {
            let (client, _) = context.new_client_for(&endpoint).await?;
            clients.push((endpoint, client.with_call_timeout(Some(timeout))));
        }
        Ok(Members { clients, request })
    }

    /// Asks all endpoints at the same time. This takes at least the interval if one replies.
    async fn measure(&self) -> ClusterLoad {
        let calls = self.clients.iter().map(|(_, client)| client.read(&self.request));
        let mut load = ClusterLoad::default();
        for ((endpoint, _), reply) in self.clients.iter().zip(join_all(calls).await) {
            match reply {
                Ok(reply) => load.add(reply),
                Err(CallError::Status { code: Code::Unimplemented, .. }) => load.add_failure(
                    endpoint,
                    "it is etcd, a gRPC proxy or an older pintle; top needs a member of pintle",
                ),
                Err(error) => load.add_failure(endpoint, &Error::from(error).text),
            }
        }
        load
    }
}
