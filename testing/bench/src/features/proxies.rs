//! The gRPC proxy and the TCP gateway. Each row includes the member.

use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};

use super::client::{KEYS, commit, fill, get, key, list, put, read, shuffled};
use super::trial::Trial;
use super::trial::Work::{Constant, Linear};
use super::watches::{WATCHERS, Watches, many_watchers};
use crate::calls::call;
use crate::grpc::Connection;
use crate::server::ServerFeatures;

pub(super) fn run(trial: &mut Trial) -> anyhow::Result<()> {
    let numbers = shuffled(0..200 * trial.scale);
    for (kind, label) in [("gateway", "TCP gateway"), ("grpc-proxy", "proxy")] {
        let url = trial.start(ServerFeatures::default(), "")?;
        let proxy_url = trial.start_proxy(kind, &url)?;
        let member = trial.prepare(Connection::open(&url))?;
        let proxy = trial.prepare(Connection::open(&proxy_url))?;
        trial.prepare(fill(&member, KEYS * trial.scale))?;
        trial.prepare(commit(&member))?;
        trial.prepare(call(&proxy, &get(0)))?;
        let (name, count) = (|row: &str| format!("{label}: {row}"), numbers.len());
        trial.repeat(&name("puts"), Linear, count, async |at| {
            proxy.unary(&put(numbers[at])).await
        })?;
        trial.repeat(&name("gets"), Linear, count, async |at| {
            read(&proxy, &get(numbers[at]), 1).await
        })?;
        let (all, keys) = (list("app/"), KEYS * trial.scale);
        trial.repeat(&name("5 lists"), Linear, 5, async |_| read(&proxy, &all, keys).await)?;
        if kind == "grpc-proxy" {
            cache(trial, &proxy, &numbers)?;
            one_key(trial, &proxy)?;
            many_watchers(trial, label, &proxy, &member)?;
        } else {
            trial.repeat(&name("connections with one get"), Linear, count / 4, async |at| {
                read(&Connection::open(&proxy_url).await?, &get(numbers[at]), 1).await
            })?;
        }
        trial.stop_all()?;
    }
    Ok(())
}

fn cache(trial: &Trial, proxy: &Connection, numbers: &[usize]) -> anyhow::Result<()> {
    let name = "proxy: serializable lists, which it caches";
    trial.repeat(name, Linear, numbers.len(), async |at| {
        let range_end = key(numbers[at] + 2);
        read(proxy, &RangeRequest { range_end, serializable: true, ..get(numbers[at]) }, 2).await
    })?;
    trial.repeat("proxy: 1,000 puts beside these", Constant, 1000, async |at| {
        proxy.unary(&PutRequest { key: format!("other/{at}").into(), ..put(at) }).await
    })
}

fn one_key(trial: &Trial, proxy: &Connection) -> anyhow::Result<()> {
    let watchers = WATCHERS / 2 * trial.scale;
    trial.measure("proxy: watchers of one key, with 10 events", Linear, async {
        let mut watches = Watches::open(proxy).await?;
        for _ in 0..watchers {
            watches.create(key(0)).await?;
        }
        for _ in 0..10 {
            proxy.unary(&put(0)).await?;
            watches.receive(watchers).await?;
        }
        Ok(())
    })
}
