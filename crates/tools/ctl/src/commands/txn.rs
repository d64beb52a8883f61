//! `txn`: reads a transaction from standard input.

mod compare;
mod request;

use pintle_cli::{FlagKind, flag};
use pintle_proto::Message;
use pintle_proto::etcdserverpb::{Compare, RequestOp, TxnRequest};

use super::{Command, KEY_VALUE};
use crate::input::{has_more_lines, name_line, too_large};
use crate::{Context, Error};

/// `txn`.
pub(super) const COMMAND: Command = Command {
    usage: "txn [options]",
    short: "Runs requests atomically, depending on comparisons",
    long: "Runs requests atomically, depending on comparisons. Standard input has three\n\
           sections, each ended by an empty line: the comparisons, the requests (get, put,\n\
           del) for the case that all hold, and those for the other case.\n\n  \
           value(\"owner\") = \"a\"\n\n  \
           put owner b\n\n  \
           get owner\n\n\
           A comparison tests value, version, create, mod or lease of a key with =, !=, < or >.",
    group: KEY_VALUE,
    flags: &[
        flag("interactive", FlagKind::Bool, "", "print a prompt before each section").letter('i')
    ],
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    if !context.arguments().words.is_empty() {
        return Err(Error::bad_arguments("txn command does not accept argument"));
    }
    let client = context.client_with_given_timeout().await?;
    let mut size = RequestSize { bytes: 0, limit: context.max_request_bytes()? };
    prompt(context, "compares:")?;
    let compare = read_compares(context, &mut size).await?;
    prompt(context, "success requests (get, put, del):")?;
    let success = read_requests(context, &mut size).await?;
    prompt(context, "failure requests (get, put, del):")?;
    let failure = read_requests(context, &mut size).await?;
    if has_more_lines(context, |line| line.starts_with(b"#")).await? {
        let problem = "text follows the third empty line, which ends the transaction";
        return Err(Error::invalid_input(context.at_line(problem)));
    }
    let request = TxnRequest { compare, success, failure };
    let reply = client.write(&request).await?;
    context.print(&reply).await
}

fn prompt(context: &mut Context, text: &str) -> Result<(), Error> {
    match context.flags().bool("interactive") {
        true => context.write_line(text),
        false => Ok(()),
    }
}

/// The size of the parts of a transaction that were read so far.
struct RequestSize {
    bytes: usize,
    limit: usize,
}

impl RequestSize {
    /// Counts a part, and fails if the transaction cannot be sent with it.
    fn add(&mut self, context: &Context, part: &impl Message) -> Result<(), Error> {
        self.bytes += part.encoded_len();
        match self.bytes > self.limit {
            true => Err(too_large(&context.at_line("the transaction"), self.limit)),
            false => Ok(()),
        }
    }
}

async fn read_compares(
    context: &mut Context,
    size: &mut RequestSize,
) -> Result<Vec<Compare>, Error> {
    let mut compares = Vec::new();
    while let Some(line) = next_line(context).await? {
        let compare = compare::parse(&line).map_err(|error| name_line(context, error))?;
        size.add(context, &compare)?;
        compares.push(compare);
    }
    Ok(compares)
}

async fn read_requests(
    context: &mut Context,
    size: &mut RequestSize,
) -> Result<Vec<RequestOp>, Error> {
    let mut requests = Vec::new();
    while let Some(line) = next_line(context).await? {
        let request = request::parse(context, &line).await;
        if let Some(request) = request.map_err(|error| name_line(context, error))? {
            size.add(context, &request)?;
            requests.push(request);
        }
    }
    Ok(requests)
}

/// Reads a line without the spaces around it. Returns `None` for an empty one, which ends a list.
async fn next_line(context: &mut Context) -> Result<Option<Vec<u8>>, Error> {
    let line = context.read_line().await?;
    if !line.ends_with(b"\n") {
        // The writer may have died half-way, and a part of a transaction must not be applied.
        let problem = "the transaction is incomplete; end each of its three lists (comparisons, \
                       success, failure) with an empty line";
        context.write_error_line(context.at_line(problem))?;
        return Err(Error::invalid_input("EOF"));
    }
    let line = line.trim_ascii().to_vec();
    Ok(Some(line).filter(|line| !line.is_empty()))
}

/// Returns the error for a line with an invalid text in quotes.
fn invalid_line(text: &str, line: &[u8]) -> Error {
    Error::invalid_input(format!("{text}: {}", String::from_utf8_lossy(line)))
}
