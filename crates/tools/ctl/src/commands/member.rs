//! `member`: adds, removes, updates, promotes and lists members.

use pintle_cli::{FlagKind, flag};
use pintle_net::Url;
use pintle_print::cluster::{MemberAdd, MemberChange};
use pintle_proto::etcdserverpb::{
    MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest,
};

use super::get::is_serializable;
use super::words::exactly;
use super::{Command, MAINTENANCE};
use crate::go_number::parse_uint;
use crate::{Context, Error};

/// `member`.
pub(super) const COMMAND: Command = Command {
    usage: "member <subcommand>",
    short: "Shows and changes the members of the cluster",
    long: "Shows and changes the members of the cluster.\n\
           `pintle member` takes the name of a member as well as its ID.",
    group: MAINTENANCE,
    commands: &[
        Command {
            usage: "add <memberName> [options]",
            short: "Announces a new member, and prints the settings to start it with",
            flags: &[
                flag(
                    "learner",
                    FlagKind::Bool,
                    "",
                    "let it catch up without a vote until `member promote`",
                ),
                flag(
                    "peer-urls",
                    FlagKind::Text,
                    "",
                    "URLs at which the other members reach it, separated by commas",
                ),
            ],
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
            usage: "update <memberID> [options]",
            short: "Changes the peer URLs of a member",
            flags: &[flag(
                "peer-urls",
                FlagKind::Text,
                "",
                "URLs at which the other members reach it, separated by commas",
            )],
            run: Some(|context| Box::pin(update(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "list",
            short: "Shows ID, name and URLs of each member",
            long: "Shows one line for each member: its ID, whether it has started, its name, peer \
                   URLs and\n\
                   client URLs, and whether it is a learner.",
            flags: &[flag(
                "consistency",
                FlagKind::Text,
                "l",
                "l: confirmed by a quorum; s: from the member alone, possibly outdated",
            )
            .values(&["l", "s"])],
            run: Some(|context| Box::pin(list(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "promote <memberID>",
            short: "Gives a vote to a learner that has caught up",
            run: Some(|context| Box::pin(promote(context))),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

async fn add(context: &mut Context) -> Result<(), Error> {
    let arguments = context.arguments();
    let name = match arguments.words.as_slice() {
        [] => return Err(Error::bad_arguments("member name not provided")),
        [name] => name.to_string_lossy().into_owned(),
        words => {
            let words = words.iter().map(|word| word.to_string_lossy());
            let urls = words.filter(|word| word.to_lowercase().starts_with("http"));
            let hints = urls.map(|url| format!(", did you mean --peer-urls={url}"));
            let hints: String = hints.collect();
            return Err(Error::bad_arguments(format!("too many arguments{hints}")));
        }
    };
    let (peer_urls, is_learner) = (peer_urls(context)?, context.flags().bool("learner"));
    let client = context.client().await?;
    let request = MemberAddRequest { peer_urls: split_urls(&peer_urls)?, is_learner };
    let reply = client.write(&request).await?;
    context.print(&MemberAdd { name, peer_urls, reply }).await
}

async fn remove(context: &mut Context) -> Result<(), Error> {
    let id = member_id(context).await?;
    let client = context.client().await?;
    let request = MemberRemoveRequest { id };
    let reply = client.write(&request).await?;
    context.print(&MemberChange::removed(id, reply)).await
}

async fn update(context: &mut Context) -> Result<(), Error> {
    let id = member_id(context).await?;
    let peer_urls = peer_urls(context)?;
    let client = context.client().await?;
    let request = MemberUpdateRequest { id, peer_urls: split_urls(&peer_urls)? };
    let reply = client.write(&request).await?;
    context.print(&MemberChange::updated(id, reply)).await
}

async fn list(context: &mut Context) -> Result<(), Error> {
    let linearizable = !is_serializable(context.flags().text("consistency"))?;
    let client = context.client().await?;
    let request = MemberListRequest { linearizable };
    let reply = client.read(&request).await?;
    context.print(&reply).await
}

async fn promote(context: &mut Context) -> Result<(), Error> {
    let id = member_id(context).await?;
    let client = context.client().await?;
    let request = MemberPromoteRequest { id };
    let reply = client.write(&request).await?;
    context.print(&MemberChange::promoted(id, reply)).await
}

/// Returns the id of the member in the only argument. Under the name `pintle`, that may be a name.
/// A name such as `a` is also a valid id, so an existing id comes first.
async fn member_id(context: &mut Context) -> Result<u64, Error> {
    let [word] = exactly(context.arguments(), "member ID is not provided")?;
    let id = parse_uint(&word, 16);
    if !context.is_pintle {
        let bad = |reason| format!("bad member ID arg ({reason}), expecting ID in Hex");
        return id.map_err(|reason| Error::bad_arguments(bad(reason)));
    }
    // A member that has healed has a new id, which an outdated list would lack.
    let members =
        context.client().await?.read(&MemberListRequest { linearizable: true }).await?.members;
    let named: Vec<_> = members.iter().filter(|it| it.name == word && !word.is_empty()).collect();
    match (id, named.as_slice()) {
        (Ok(id), _) if named.is_empty() || members.iter().any(|member| member.id == id) => Ok(id),
        (_, [member]) => Ok(member.id),
        _ => Err(Error::bad_arguments(format!(
            "{} members have the name {word:?}: give an ID of `pintle member list`",
            named.len()
        ))),
    }
}

/// Returns `--peer-urls` as given.
fn peer_urls(context: &Context) -> Result<String, Error> {
    match context.flags().text("peer-urls") {
        "" => Err(Error::bad_arguments("member peer urls not provided")),
        urls => Ok(urls.to_owned()),
    }
}

/// Splits a list of URLs, and checks them.
fn split_urls(list: &str) -> Result<Vec<String>, Error> {
    let urls = list.split(',').map(|url| match Url::parse(url) {
        Ok(_) => Ok(url.to_owned()),
        Err(error) => Err(Error::failed(error.to_string())),
    });
    urls.collect()
}

#[cfg(test)]
mod tests {
    use super::split_urls;

    #[test]
    fn checks_urls_before_the_request() {
        let urls = split_urls("http://a:1,https://b:2").expect("they are valid");
        assert_eq!(urls, ["http://a:1", "https://b:2"]);
        let error = split_urls("http://a:1,junk").expect_err("the second is not valid");
        assert_eq!(error.code, 1);
        assert_eq!(error.text, "URL scheme must be http, https, unix, or unixs: junk");
    }
}
