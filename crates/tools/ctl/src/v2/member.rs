//! `member`.

use http::Method;
use pintle_net::parse_urls;
use pintle_proto::json::quote;
use serde::Deserialize;
use serde_json::{Value, json};

use super::client::Client;
use super::refused;
use crate::commands::Command;
use crate::{Context, Error};

pub(super) const COMMAND: Command = Command {
    usage: "member",
    short: "Shows and changes the members of the cluster",
    commands: &[
        Command {
            usage: "list  ",
            short: "Shows ID, name and URLs of each member",
            run: Some(|context| Box::pin(list(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "add <name> <peerURL>",
            short: "Announces a new member, and prints the settings to start it with",
            run: Some(|context| Box::pin(add(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "remove <memberID>",
            short: "Takes the member with this ID out of the cluster for good",
            run: Some(|context| Box::pin(remove(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "update <memberID> <peerURLs>",
            short: "Changes the peer URLs of a member",
            run: Some(|context| Box::pin(update(context))),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

/// A member in replies of `/v2/members`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Member {
    pub(super) id: String,
    /// The name; empty until the member has started.
    pub(super) name: String,
    #[serde(rename = "peerURLs")]
    pub(super) peer_urls: Vec<String>,
    #[serde(rename = "clientURLs")]
    pub(super) client_urls: Vec<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct MemberList {
    pub(super) members: Vec<Member>,
}

/// Returns all members.
pub(super) async fn members(client: &Client, context: &mut Context) -> Result<Vec<Member>, Error> {
    let reply = client.send_json(context, Method::GET, "/v2/members", None).await?;
    let list: MemberList = serde_json::from_slice(&reply).map_err(malformed)?;
    Ok(list.members)
}

fn malformed(error: serde_json::Error) -> Error {
    refused(format!("the reply is not one of the v2 API: {error}"))
}

async fn list(context: &mut Context) -> Result<(), Error> {
    if !context.arguments().words.is_empty() {
        return Err(refused("No arguments accepted"));
    }
    let client = Client::new(context).await?;
    let members = members(&client, context).await?;
    let leader = client.send_json(context, Method::GET, "/v2/members/leader", None).await;
    let leader = leader.map_err(|error| refused(format!("Failed to get leader:  {error}")))?;
    let leader: Member = serde_json::from_slice(&leader).map_err(malformed)?;
    for Member { id, name, peer_urls, client_urls } in members {
        let (peer_urls, client_urls) = (peer_urls.join(","), client_urls.join(","));
        let is_leader = id == leader.id;
        context.write_line(match name.is_empty() {
            true => format!("{id}[unstarted]: peerURLs={peer_urls}"),
            false => format!(
                "{id}: name={name} peerURLs={peer_urls} clientURLs={client_urls} \
                 isLeader={is_leader}"
            ),
        })?;
    }
    Ok(())
}

async fn add(context: &mut Context) -> Result<(), Error> {
    let Some([name, url]) = words(context) else {
        return Err(refused("Provide a name and a single member peerURL"));
    };
    let body = peer_urls(&url)?;
    let client = Client::new(context).await?;
    let reply = client.send_json(context, Method::POST, "/v2/members", Some(body)).await?;
    let added: Member = serde_json::from_slice(&reply).map_err(malformed)?;
    let id = added.id;
    context.write_line(format_args!("Added member named {name} with ID {id} to cluster"))?;
    let mut cluster = Vec::new();
    for member in members(&client, context).await? {
        let name = if member.id == id { &name } else { &member.name };
        cluster.extend(member.peer_urls.iter().map(|url| format!("{name}={url}")));
    }
    let [name, cluster] = [name, cluster.join(",")].map(|text| quote(text.as_bytes()));
    context.write_line(format_args!(
        "\nETCD_NAME={name}\nETCD_INITIAL_CLUSTER={cluster}\n\
         ETCD_INITIAL_CLUSTER_STATE=\"existing\""
    ))
}

async fn remove(context: &mut Context) -> Result<(), Error> {
    let Some([id]) = words(context) else { return Err(refused("Provide a single member ID")) };
    let client = Client::new(context).await?;
    let members = members(&client, context).await.map_err(|error| {
        refused(format!("Error while verifying ID against known members: {error}"))
    })?;
    if let Some(member) = members.iter().find(|member| member.name == id) {
        context.write_error_line(format_args!(
            "Found a member named {id}; if this is correct, please use its ID, eg:\n\tetcdctl \
             member remove {}",
            member.id
        ))?;
    }
    if !members.iter().any(|member| member.id == id) {
        return Err(refused(format!("Couldn't find a member in the cluster with an ID of {id}.")));
    }
    let path = format!("/v2/members/{id}");
    let removed = client.send_json(context, Method::DELETE, &path, None);
    removed.await.map_err(|error| {
        refused(format!("Received an error trying to remove member {id}: {error}"))
    })?;
    context.write_line(format_args!("Removed member {id} from cluster"))
}

async fn update(context: &mut Context) -> Result<(), Error> {
    let Some([id, urls]) = words(context) else {
        return Err(refused(
            "Provide an ID and a list of comma separated peerURL (0xabcd \
             http://example.com,http://example1.com)",
        ));
    };
    let body = peer_urls(&urls)?;
    let client = Client::new(context).await?;
    client.send_json(context, Method::PUT, &format!("/v2/members/{id}"), Some(body)).await?;
    context.write_line(format_args!("Updated member with ID {id} in cluster"))
}

/// Returns the arguments if there are `N`.
pub(super) fn words<const N: usize>(context: &Context) -> Option<[String; N]> {
    let words = context.arguments().words.iter().map(|word| word.to_string_lossy().into_owned());
    words.collect::<Vec<_>>().try_into().ok()
}

/// Returns the request for a member with these URLs.
fn peer_urls(list: &str) -> Result<Value, Error> {
    let urls = parse_urls(list).map_err(|error| refused(error.to_string()))?;
    let urls: Vec<_> = urls.iter().map(|url| url.as_str()).collect();
    Ok(json!({ "peerURLs": urls }))
}
