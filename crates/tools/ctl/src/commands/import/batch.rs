//! Imports some keys by the rules of the flags.

use bytes::Bytes;
use pintle_client::{ConditionalPut, Error as CallError, KeyWriter, PutOutcome};
use pintle_print::text::quote;
use pintle_proto::etcdserverpb::PutRequest;

use crate::Error;

/// `--leases`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LeaseRule {
    Keep,
    Drop,
    Skip,
}

impl LeaseRule {
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        match text {
            "keep" => Ok(Self::Keep),
            "drop" => Ok(Self::Drop),
            "skip" => Ok(Self::Skip),
            _ => Err(Error::bad_arguments(format!(
                "--leases must be keep, drop or skip, not {text:?}"
            ))),
        }
    }

    /// Returns the end of a sentence about the keys with a lease.
    pub(super) fn description(self) -> &'static str {
        match self {
            Self::Keep => {
                "have a lease. They end with it, and are skipped if it has ended. Locks are \
                 always skipped"
            }
            Self::Drop => "have a lease. They are imported without it, and will not expire",
            Self::Skip => {
                "have a lease, and are skipped. --leases=keep imports them with it, and \
                 --leases=drop as permanent keys"
            }
        }
    }
}

/// The result for one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Created,
    Overwritten,
    Unchanged,
    /// It exists with another value or lease, and stays.
    Differs,
    /// It is left out because of its lease.
    Skipped,
}

pub(super) struct Importer {
    pub(super) writer: KeyWriter,
    pub(super) lease_rule: LeaseRule,
    pub(super) overwrites: bool,
    pub(super) is_dry_run: bool,
}

impl Importer {
    pub(super) async fn import(
        &self,
        mut puts: Vec<PutRequest>,
    ) -> Result<Vec<(Bytes, Outcome)>, Error> {
        if self.lease_rule == LeaseRule::Drop {
            puts.iter_mut().for_each(|put| put.lease = 0);
        }
        let is_wanted = |put: &PutRequest| put.lease == 0 || self.lease_rule == LeaseRule::Keep;
        let replaces = (!self.overwrites).then_some(0);
        let wanted = puts.iter().filter(|put| is_wanted(put)).cloned();
        let batch: Vec<_> = wanted.map(|put| ConditionalPut { put, replaces }).collect();
        let written = self.writer.write(&batch).await;
        let mut written = written.map_err(|error| self.failure(&puts[0], error))?.into_iter();
        let mut outcomes = Vec::new();
        for put in puts {
            let outcome = match is_wanted(&put).then(|| written.next()).flatten() {
                Some(PutOutcome::Created) => Outcome::Created,
                Some(PutOutcome::Overwritten) => Outcome::Overwritten,
                Some(PutOutcome::Unchanged) => Outcome::Unchanged,
                Some(PutOutcome::Differs) => Outcome::Differs,
                Some(PutOutcome::LeaseEnded | PutOutcome::Lock) | None => Outcome::Skipped,
                Some(PutOutcome::Refused(error)) => return Err(self.failure(&put, error)),
            };
            outcomes.push((put.key, outcome));
        }
        Ok(outcomes)
    }

    fn failure(&self, put: &PutRequest, error: CallError) -> Error {
        let state = match self.is_dry_run {
            true => "",
            false => ". Other keys may have been written. Remove the cause, then import again",
        };
        Error::failed(format!("at the key {}: {}{state}", quote(&put.key), Error::from(error).text))
    }
}
