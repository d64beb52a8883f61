//! The JSON gateway, TLS handshakes and the v2 API.

use pintle_proto::json::base64_text as base64;
use serde_json::{Value, json};

use super::client::{KEYS, commit, end_of, fill, get, key, put, shuffled};
use super::trial::Trial;
use super::trial::Work::{Constant, Linear};
use crate::grpc::Connection;
use crate::http1::{HttpConnection, request};
use crate::requests::value;
use crate::server::ServerFeatures;

fn json_put(number: usize) -> Value {
    json!({ "key": base64(&key(number)), "value": base64(&put(number).value) })
}

pub(super) fn json(trial: &mut Trial) -> anyhow::Result<()> {
    let url = trial.start(ServerFeatures::default(), "")?;
    let (mut http, numbers) =
        (trial.prepare(HttpConnection::open(&url))?, shuffled(0..200 * trial.scale));
    let (count, put) =
        (numbers.len(), |at: usize| request("POST /v3/kv/put", json_put(numbers[at])));
    let get = |at: usize| request("POST /v3/kv/range", json!({ "key": base64(&key(numbers[at])) }));
    trial.repeat("JSON: puts", Linear, count, async |at| http.call(&put(at)).await)?;
    trial.repeat("JSON: gets", Linear, count, async |at| http.call(&get(at)).await)?;
    trial.repeat("JSON: gets, each on a new connection", Linear, count, async |at| {
        HttpConnection::open(&url).await?.call(&get(at)).await
    })?;
    trial.repeat("JSON: transactions", Linear, count, async |at| {
        let compare =
            json!({ "key": base64(&key(numbers[at])), "target": "VERSION", "version": 1 });
        let txn =
            json!({ "compare": [compare], "success": [{ "request_put": json_put(numbers[at]) }] });
        http.call(&request("POST /v3/kv/txn", txn)).await
    })?;
    let large =
        json!({ "key": base64(b"large"), "value": base64(&value(0, 100_000 * trial.scale)) });
    let large = request("POST /v3/kv/put", large);
    trial
        .repeat("JSON: 10 puts of a large value", Linear, 10, async |_| http.call(&large).await)?;
    let all = json!({ "key": base64(b"app/"), "range_end": base64(&end_of("app/")) });
    trial.measure("JSON: events for 10 watchers", Linear, async {
        let mut watchers = Vec::new();
        for _ in 0..10 {
            let mut watcher = HttpConnection::open(&url).await?;
            watcher.send(&request("POST /v3/watch", json!({ "create_request": all }))).await?;
            watcher.read_until(b"\"created\"").await?;
            watchers.push(watcher);
        }
        for at in 0..count / 2 {
            http.call(&put(at)).await?;
            for watcher in &mut watchers {
                watcher.read_until(b"\"events\"").await?;
            }
        }
        Ok(())
    })?;
    let member = trial.prepare(Connection::open(&url))?;
    trial.prepare(fill(&member, KEYS * trial.scale))?;
    trial.prepare(commit(&member))?;
    let list = request("POST /v3/kv/range", all);
    trial.repeat("JSON: 5 lists", Linear, 5, async |_| http.call(&list).await)?;
    let metrics = request("GET /metrics", "");
    trial.repeat("20 scrapes of /metrics", Constant, 20, async |_| http.call(&metrics).await)
}

pub(super) fn tls(trial: &mut Trial) -> anyhow::Result<()> {
    for (name, algorithm) in [("ECDSA", "ec -pkeyopt ec_paramgen_curve:P-256"), ("RSA", "rsa:2048")]
    {
        let files = "-nodes -subj /CN=bench -keyout key -out crt";
        trial.prepare(trial.execute(&format!("openssl req -x509 -newkey {algorithm} {files}")))?;
        let options = format!("--cert-file={0}/crt --key-file={0}/key", trial.dir.display());
        let url =
            trial.start(ServerFeatures { tls: true, ..ServerFeatures::default() }, &options)?;
        let name = format!("TLS: connections with one get, {name}");
        trial.repeat(&name, Linear, 50 * trial.scale, async |at| {
            Connection::open(&url).await?.unary(&get(at)).await
        })?;
        trial.stop_all()?;
    }
    Ok(())
}

pub(super) fn v2(trial: &mut Trial) -> anyhow::Result<()> {
    let url = trial.start(ServerFeatures { v2: true, ..ServerFeatures::default() }, "")?;
    let (mut http, numbers) =
        (trial.prepare(HttpConnection::open(&url))?, shuffled(0..300 * trial.scale));
    let mut call = async |line: &str, form: &str| http.call(&request(line, form)).await;
    let put_line = |at: usize| format!("PUT /v2/keys/app/{}/{}", numbers[at] / 100, numbers[at]);
    let (count, form) = (numbers.len(), format!("value={}&ttl=3600", "x".repeat(250)));
    trial.repeat("v2: sets with a TTL", Linear, count, async |at| {
        call(&put_line(at), &form).await
    })?;
    let get_line = |at| put_line(at).replacen("PUT", "GET", 1);
    trial.repeat("v2: gets", Linear, count, async |at| call(&get_line(at), "").await)?;
    let refresh = "ttl=3600&refresh=true&prevExist=true";
    trial.repeat("v2: 300 refreshes", Constant, 300, async |at| {
        call(&put_line(at), refresh).await
    })?;
    trial.repeat("v2: keys in order", Linear, count, async |_| {
        call("POST /v2/keys/queue", &form).await
    })?;
    for (name, line) in [
        ("v2: 20 recursive gets", "GET /v2/keys/app?recursive=true"),
        ("v2: 20 sorted gets of a queue", "GET /v2/keys/queue?sorted=true"),
    ] {
        trial.repeat(name, Linear, 20, async |_| call(line, "").await)?;
    }
    // The deletion of its very last v2 key makes a member take a snapshot, for the sake of etcd
    // 3.7.
    trial.prepare(call("PUT /v2/keys/other", &form))?;
    trial.repeat("v2: recursive deletions", Linear, 2, async |at| {
        call(&format!("DELETE /v2/keys/{}?recursive=true", ["app", "queue"][at]), "").await
    })
}
