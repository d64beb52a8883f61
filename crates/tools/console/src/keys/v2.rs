//! The keys of the v2 API. It has no pages, so each call reads a whole directory or tree.

use bytes::Bytes;
use http::Method;
use pintle_client::{Entry, Listing, V2Error, V2Node};
use serde_json::{Value, json};

use super::page::{LISTED_ENTRIES, Search, listed_keys, listing_json};
use super::{describe_value, previews};
use crate::error::{Error, Kind, V2_KEY_NOT_FOUND};
use crate::session::Session;

fn text<'a>(bytes: &'a [u8], name: &str) -> Result<&'a str, Error> {
    let problem = || Error::new(Kind::Refused, format!("a {name} of the v2 API must be UTF-8"));
    str::from_utf8(bytes).map_err(|_| problem())
}

/// Returns the path of a key. With `..`, it cannot lead out of the keys. A slash at the end stays,
/// since a permission for `/a/*` covers `/a/` but not `/a`.
fn path(key: &[u8]) -> Result<String, Error> {
    Ok(format!("/v2/keys{}", pintle_urltext::canonical_path(&format!("/{}", text(key, "key")?))))
}

/// Returns a node if it exists, and the index of the store.
async fn read(
    session: &Session<'_>,
    key: &[u8],
    is_recursive: bool,
) -> Result<(Option<V2Node>, i64), Error> {
    let parameters = [("recursive", if is_recursive { "true" } else { "false" })];
    let response = session.http_client()?.send(Method::GET, &path(key)?, &parameters).await?;
    let node = match response.event() {
        Err(V2Error::Api { code: V2_KEY_NOT_FOUND, .. }) => None,
        event => Some(event?.node),
    };
    Ok((node, response.etcd_index as i64))
}

/// Returns the files below a directory, in their order, and the index of the store.
async fn read_files(session: &Session<'_>, key: &[u8]) -> Result<(Vec<V2Node>, i64), Error> {
    let (directory, index) = read(session, key, true).await?;
    let (mut open, mut files) = (directory.map_or(Vec::new(), |it| it.nodes), Vec::new());
    while let Some(node) = open.pop() {
        if node.dir { open.extend(node.nodes) } else { files.push(node) }
    }
    files.sort_by(|a, b| a.key.cmp(&b.key));
    Ok((files, index))
}

pub(super) async fn list(
    session: &Session<'_>,
    mut listing: Listing,
    from: Bytes,
) -> Result<Value, Error> {
    let (mut nodes, index) = match listing.is_flat {
        true => read_files(session, &listing.prefix).await?,
        false => {
            let (directory, index) = read(session, &listing.prefix, false).await?;
            (directory.map_or(Vec::new(), |it| it.nodes), index)
        }
    };
    let total = listing.is_flat.then_some(nodes.len() as i64);
    nodes.sort_by(|a, b| a.key.cmp(&b.key));
    let entries = nodes.iter().map(|V2Node { key, dir, .. }| match dir {
        // The number of its keys is not known.
        true => Entry { key: format!("{key}/").into(), count: Some(0) },
        false => Entry { key: key.clone().into(), count: None },
    });
    listing.entries = entries.filter(|entry| entry.key >= from).collect();
    listing.entries.sort_by(|a, b| a.key.cmp(&b.key));
    let next = listing.entries.get(LISTED_ENTRIES).map(|entry| entry.key.clone());
    listing.entries.truncate(LISTED_ENTRIES);
    let mut page = listing_json(&listing, next.as_deref(), total, index);
    add_previews(&mut page, listed_keys(&listing), &nodes);
    Ok(page)
}

/// Adds previews and TTLs to the entries of a page. The nodes are in the order of their keys.
fn add_previews(page: &mut Value, keys: Vec<(usize, Bytes)>, nodes: &[V2Node]) {
    for (at, key) in keys {
        if let Ok(found) = nodes.binary_search_by(|node| node.key.as_bytes().cmp(&key)) {
            let value = nodes[found].value.as_deref().unwrap_or_default();
            page["entries"][at]["preview"] = previews::describe(value.as_bytes());
            page["entries"][at]["ttl"] = nodes[found].ttl.into();
        }
    }
}

pub(super) async fn search(
    session: &Session<'_>,
    mut search: Search,
    prefix: Bytes,
    from: Bytes,
) -> Result<Value, Error> {
    let (files, _) = read_files(session, &prefix).await?;
    let next = files.iter().filter(|file| *file.key.as_bytes() >= *from).find(|file| {
        !search.add(file.key.as_bytes(), file.value.as_deref().unwrap_or_default().as_bytes())
    });
    let mut page = search.to_json(next.map(|file| file.key.as_bytes()));
    page["total"] = files.len().into();
    add_previews(&mut page, search.keys(), &files);
    Ok(page)
}

pub(super) async fn get(session: &Session<'_>, key: Bytes) -> Result<Value, Error> {
    let (node, index) = read(session, &key, false).await?;
    let found = node.filter(|node| !node.dir).map(|node| {
        let mut found =
            describe_value(&node.value.unwrap_or_default().into(), node.modified_index as i64);
        found["create_revision"] = node.created_index.to_string().into();
        found["ttl"] = node.ttl.into();
        found
    });
    Ok(json!({ "found": found, "revision": index.to_string() }))
}

/// Returns the number of files below a directory, and the index of the store.
pub(super) async fn count(session: &Session<'_>, key: &[u8]) -> Result<(i64, i64), Error> {
    read_files(session, key).await.map(|(files, index)| (files.len() as i64, index))
}

/// Returns after a change, and after an error: the next read of the page tells its reason.
pub(super) async fn wait_for_change(
    session: &Session<'_>,
    key: Bytes,
    index: i64,
) -> Result<(), Error> {
    let index = (index + 1).to_string();
    let parameters = [("wait", "true"), ("recursive", "true"), ("waitIndex", &index)];
    session.http_client()?.send(Method::GET, &path(&key)?, &parameters).await?;
    Ok(())
}

async fn write(
    session: &Session<'_>,
    method: Method,
    key: &[u8],
    parameters: &[(&str, &str)],
) -> Result<(), Error> {
    session.http_client()?.send(method, &path(key)?, parameters).await?.event()?;
    Ok(())
}

pub(super) async fn put(
    session: &Session<'_>,
    key: Bytes,
    value: Bytes,
    index: i64,
) -> Result<(), Error> {
    let value = ("value", text(&value, "value")?);
    let node = read(session, &key, false).await?.0;
    if node.as_ref().is_some_and(|node| node.dir) {
        return Err(Error::new(Kind::Refused, "there is a directory with this name"));
    }
    if index == 0 {
        return write(session, Method::PUT, &key, &[value, ("prevExist", "false")]).await;
    }
    let node = node.ok_or_else(Error::conflict)?;
    let ttl = node.expiration.map(|_| node.ttl.unwrap_or(0).max(1).to_string()).unwrap_or_default();
    write(session, Method::PUT, &key, &[value, ("prevIndex", &index.to_string()), ("ttl", &ttl)])
        .await
}

pub(super) async fn delete(session: &Session<'_>, key: Bytes, index: i64) -> Result<(), Error> {
    write(session, Method::DELETE, &key, &[("prevIndex", &index.to_string())]).await
}

/// Deletes a directory if it still has this number of files. The API cannot do both in one step.
pub(super) async fn delete_directory(
    session: &Session<'_>,
    key: Bytes,
    files: i64,
) -> Result<(), Error> {
    if count(session, &key).await?.0 != files {
        return Err(Error::conflict());
    }
    write(session, Method::DELETE, &key, &[("recursive", "true"), ("dir", "true")]).await
}
