//! The commands of `etcdctl` and `etcdutl`, and those that only pintle has.

use std::time::Duration;

use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};
use pintle_proto::json::base64_text as base64;
use serde_json::json;

use super::client::{KEYS, commit, delete, fill, grant, key, list, put, shuffled};
use super::trial::Work::{Constant, Linear};
use super::trial::{Trial, Work};
use crate::grpc::Connection;
use crate::http1::{HttpConnection, request};
use crate::server::{ServerFeatures, backup_dir};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Starts a member with keys that were written twice. Returns its URL and a connection.
fn start(trial: &mut Trial, features: ServerFeatures) -> anyhow::Result<(String, Connection)> {
    let url = trial.start(features, "")?;
    let member = trial.prepare(Connection::open(&url))?;
    for _ in 0..2 {
        trial.prepare(fill(&member, KEYS * trial.scale))?;
    }
    trial.prepare(commit(&member))?;
    Ok((url, member))
}

pub(super) fn of_etcd(trial: &mut Trial) -> anyhow::Result<()> {
    let (url, member) = start(trial, ServerFeatures::default())?;
    let ctl = format!("etcdctl --endpoints={url}");
    for line in
        ["get app/0000/01", "put color blue", "lease grant 60", "member list", "endpoint status"]
    {
        trial.measure_command(line, Constant, |_| format!("{ctl} {line}"))?;
    }
    let formats =
        ["-w simple", "-w json", "-w fields", "-w protobuf", "--hex", "--keys-only", "--stream"];
    let lists = formats.map(|format| format!("get app/ --prefix {format}"));
    for line in lists.iter().map(String::as_str).chain([
        "endpoint hashkv",
        "snapshot save snapshot.db",
        "defrag",
    ]) {
        trial.measure_command(line, Linear, |_| format!("{ctl} {line}"))?;
    }
    mirror(trial, &ctl, &member)?;
    let servers = trial.stop_all()?;
    let data_dir = servers[0].data_dir(0).display();
    for (name, arguments) in [
        ("snapshot status", "snapshot.db".to_owned()),
        ("snapshot restore", "snapshot.db --data-dir NEW".to_owned()),
        ("hashkv", format!("{data_dir}/member/snap/db")),
        ("defrag", format!("--data-dir {data_dir}")),
    ] {
        let line = |run: usize| {
            format!("etcdutl {name} {}", arguments.replace("NEW", &format!("new{run}")))
        };
        trial.measure_command(&format!("offline: {name}"), Linear, line)?;
    }
    Ok(())
}

fn mirror(trial: &mut Trial, ctl: &str, source: &Connection) -> anyhow::Result<()> {
    let url = trial.start(ServerFeatures::default(), "")?;
    let (copy, keys) = (trial.prepare(Connection::open(&url))?, 100 * trial.scale);
    let put = |number| PutRequest { key: format!("mirrored/{number}").into(), ..put(number) };
    for number in shuffled(0..2 * keys) {
        trial.prepare(source.unary(&put(number)))?;
    }
    let has_keys = async |count| {
        let request = RangeRequest { count_only: true, ..list("mirrored/") };
        while copy.unary(&request).await?.count < count as i64 {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    trial.measure("make-mirror: the first copy", Linear, async {
        trial.start_daemon(&format!("{ctl} make-mirror --prefix mirrored/ {url}"))?;
        has_keys(2 * keys).await
    })?;
    trial.measure("make-mirror: later puts", Linear, async {
        for number in 2 * keys..3 * keys {
            source.unary(&put(number)).await?;
        }
        has_keys(3 * keys).await
    })
}

pub(super) fn own(trial: &mut Trial) -> anyhow::Result<()> {
    let features = ServerFeatures { backups: true, console: true, ..ServerFeatures::default() };
    let (url, member) = start(trial, features)?;
    let run = |line: &str, work| {
        trial.measure(line, work, trial.execute(&format!("etcd {line} --endpoints={url}")))
    };
    // These change nothing. The least of three runs leaves out the work for the backup.
    for (line, work) in [
        ("status", Constant),
        ("top --interval=100ms", Constant),
        ("diagnose", Linear),
        ("du", Linear),
        ("ls app/", Linear),
        ("history app/0000/01", Constant),
        ("get app/ --prefix -w table", Linear),
        ("get app/ --prefix -w json --decode=text", Linear),
        ("export --prefix app/", Linear),
    ] {
        trial.measure_command(line, work, |_| format!("etcd {line} --endpoints={url}"))?;
    }
    std::fs::rename(trial.dir.join("stdout"), trial.dir.join("export"))?;
    run("backup now", Linear)?;
    console(trial, &url, &member)?;
    let deleted = trial.prepare(member.unary(&delete("app/")))?.header.unwrap_or_default();
    trial.prepare(commit(&member))?;
    run("undelete app/ --prefix", Linear)?;
    let line =
        format!("etcd undelete app/ --prefix --rev {} --endpoints={url}", deleted.revision - 1);
    trial.measure("undelete app/ --prefix --rev", Linear, trial.execute(&line))?;
    run("import export --dest-prefix copy/", Linear)?;
    run("import export --dest-prefix copy/ --dry-run", Linear)?;
    trial.prepare(trial.execute(&format!("etcd backup now --endpoints={url}")))?;
    let servers = trial.stop_all()?;
    let (data_dir, backup) = (servers[0].data_dir(0), backup_dir(servers[0].data_dir(0)));
    for (name, path, flags) in [
        ("backup verify", &*backup, "--scratch-dir ."),
        ("backup restore", &backup, "--data-dir restored"),
        ("history app/0000/01 --from-backup", &backup, ""),
        ("check", data_dir, ""),
    ] {
        let line = format!("etcd {name} {} {flags}", path.display());
        trial.measure(&format!("offline: {name}"), Linear, trial.execute(&line))?;
    }
    Ok(())
}

fn console(trial: &Trial, url: &str, member: &Connection) -> anyhow::Result<()> {
    for id in 1..=100 * trial.scale {
        trial.prepare(grant(member, id))?;
    }
    let mut http = trial.prepare(HttpConnection::open(url))?;
    let calls: [(_, Work, _); _] = [
        ("cluster", Constant, json!({})),
        ("findings", Constant, json!({})),
        ("usage", Linear, json!({})),
        ("leases", Linear, json!({})),
        ("locks", Linear, json!({})),
        ("list", Linear, json!({ "key": base64(b"app/") })),
        ("history", Constant, json!({ "key": base64(&key(1)) })),
        ("search", Linear, json!({ "text": base64(b"no key has this"), "in_values": true })),
    ];
    for (name, work, arguments) in calls {
        let call = request(&format!("POST /console/api/{name}"), arguments);
        trial.repeat(&format!("console: 5 calls of {name}"), work, 5, async |_| {
            http.call(&call).await
        })?;
    }
    Ok(())
}
