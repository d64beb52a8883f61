//! Configuration with live reload.

use std::collections::HashMap;

use etcd_client::{Client, EventType, GetOptions, WatchOptions};

use crate::Result;

pub async fn reload(client: &mut Client, name: &str) -> Result<()> {
    follow(client, &format!("config/{name}/"), |options| {
        let get = |name, default| options.get(name).map_or(default, String::as_str);
        println!("log={} port={}", get("log", "info"), get("port", "80"));
    })
    .await
}

/// Calls `apply` with all keys below a prefix, now and after each change.
pub async fn follow(
    client: &mut Client,
    prefix: &str,
    mut apply: impl FnMut(&HashMap<String, String>),
) -> Result<()> {
    // Otherwise, reading a prefix fails above 4 MB.
    let mut kv_client = client.kv_client().max_decoding_message_size(usize::MAX);
    let mut watch_client = client.watch_client().max_decoding_message_size(usize::MAX);
    let found = kv_client.get(prefix, Some(GetOptions::new().with_prefix())).await?;
    let mut values = HashMap::new();
    for kv in found.kvs() {
        values.insert(text(&kv.key()[prefix.len()..]), text(kv.value()));
    }
    apply(&values);

    let next = found.header().ok_or("the reply has no header")?.revision() + 1;
    let options = WatchOptions::new().with_prefix().with_start_revision(next);
    let mut watch = watch_client.watch(prefix, Some(options)).await?;
    while let Some(reply) = watch.message().await? {
        if reply.canceled() {
            break; // for example after a compaction
        }
        for event in reply.events() {
            let kv = event.kv().ok_or("the event has no key")?;
            let name = text(&kv.key()[prefix.len()..]);
            match event.event_type() {
                EventType::Put => values.insert(name, text(kv.value())),
                EventType::Delete => values.remove(&name),
            };
        }
        if !reply.events().is_empty() {
            apply(&values);
        }
    }
    Err("the watch has ended".into())
}

/// Decodes a key or a value, which need not be valid UTF-8.
fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
