//! The sizes and quotas of prefixes. The member checks which of them the user may read.

use pintle_client::Error as CallError;
use pintle_proto::Code;
use pintle_proto::pintlepb::{QuotasRequest, UsageRequest};
use serde::Deserialize;
use serde_json::Value;

use crate::error::{Error, Kind};
use crate::json::{Base64, as_value, base64};
use crate::session::Session;

const MAX_ROWS: u64 = 200;

#[derive(Debug, Deserialize)]
#[serde(default)]
pub(crate) struct Arguments {
    prefix: Base64,
    depth: u64,
    rows: u64,
}

impl Default for Arguments {
    fn default() -> Self {
        Self { prefix: Base64::default(), depth: 2, rows: 6 }
    }
}

/// The call `usage`: the largest directories of a prefix.
pub(crate) async fn usage(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let Arguments { prefix: Base64(prefix), depth, rows } = arguments;
    let request =
        UsageRequest { prefix, depth, limit: rows.clamp(1, MAX_ROWS), serializable: true };
    let reply = session.client.read(&request).await.map_err(explain)?;
    let mut usage = as_value(&reply);
    for (at, directory) in reply.directories.iter().enumerate() {
        usage["directories"][at]["key"] = base64(&directory.prefix).into();
    }
    Ok(usage)
}

/// The call `quotas`: the fullest prefixes that have one.
pub(crate) async fn quotas(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let request = QuotasRequest { limit: arguments.rows.clamp(1, MAX_ROWS), serializable: true };
    Ok(as_value(&session.client.read(&request).await.map_err(explain)?))
}

fn explain(error: CallError) -> Error {
    match error {
        CallError::Status { code: Code::Unimplemented, .. } => {
            Error::new(Kind::NotFound, "only members of pintle know the sizes of prefixes")
        }
        error => error.into(),
    }
}
