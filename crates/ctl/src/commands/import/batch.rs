//! Compares some keys with those of the cluster, and writes them in one transaction.

use std::cell::RefCell;
use std::collections::HashMap;

use bytes::Bytes;
use client::{ClusterClient, Error as CallError};
use print::text::quote;
use proto::Code;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use proto::mvccpb::KeyValue;

use crate::Error;
use crate::commands::undelete::{REFUSALS, is_missing};

/// The number of further attempts after the loss of a member or of the leader.
const MAX_RETRIES: u32 = 2;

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
            Self::Keep => "have a lease. They end with it, and are skipped if it has ended",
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
    client: ClusterClient,
    lease_rule: LeaseRule,
    overwrites: bool,
    pub(super) is_dry_run: bool,
    /// Whether a lease exists, by its id.
    leases: RefCell<HashMap<i64, bool>>,
}

impl Importer {
    pub(super) fn new(
        client: ClusterClient,
        lease_rule: LeaseRule,
        overwrites: bool,
        is_dry_run: bool,
    ) -> Self {
        Self { client, lease_rule, overwrites, is_dry_run, leases: RefCell::default() }
    }

    /// Imports keys. A transaction that fails without an effect is halved, until it is within the
    /// limits of the server or the key with the problem is found.
    pub(super) async fn import(
        &self,
        mut puts: Vec<PutRequest>,
    ) -> Result<Vec<(Bytes, Outcome)>, Error> {
        if self.lease_rule == LeaseRule::Drop {
            puts.iter_mut().for_each(|put| put.lease = 0);
        }
        let (mut outcomes, mut parts) = (Vec::new(), vec![&puts[..]]);
        let mut retries = 0;
        while let Some(part) = parts.pop() {
            let is_refusal = |code| code == Code::NotFound || REFUSALS.contains(&code);
            match (self.try_import(part).await, part) {
                (Ok(Some(found)), _) => outcomes.extend(found),
                (Ok(None), _) => parts.push(part),
                (Err(CallError::Status { code: Code::NotFound, .. }), [put]) if put.lease != 0 => {
                    self.leases.borrow_mut().insert(put.lease, false);
                    outcomes.push(Outcome::Skipped);
                }
                (Err(CallError::Status { code, .. }), [_, _, ..]) if is_refusal(code) => {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([second, first]);
                }
                // The next attempt reads the keys again, so it finds what this one has written.
                (
                    Err(
                        CallError::Lost(_)
                        | CallError::Timeout
                        | CallError::Status { code: Code::Unavailable, .. },
                    ),
                    _,
                ) if retries < MAX_RETRIES => {
                    retries += 1;
                    parts.push(part);
                }
                (Err(error), _) => return Err(self.failure(&part[0], error)),
            }
        }
        Ok(puts.into_iter().map(|put| put.key).zip(outcomes).collect())
    }

    fn failure(&self, put: &PutRequest, error: CallError) -> Error {
        let state = match self.is_dry_run {
            true => "",
            false => ". Other keys may have been written. Remove the cause, then import again",
        };
        Error::failed(format!("at the key {}: {}{state}", quote(&put.key), Error::from(error).text))
    }

    /// Returns `None` if another client has created one of the keys since they were read.
    async fn try_import(&self, puts: &[PutRequest]) -> Result<Option<Vec<Outcome>>, CallError> {
        let (mut outcomes, mut txn) = (Vec::new(), TxnRequest::default());
        for (put, current) in puts.iter().zip(self.read_current(puts).await?) {
            let outcome = match current {
                _ if !self.accepts_lease(put.lease).await? => Outcome::Skipped,
                None => Outcome::Created,
                Some(kv) if kv.value == put.value && kv.lease == put.lease => Outcome::Unchanged,
                Some(_) if self.overwrites => Outcome::Overwritten,
                Some(_) => Outcome::Differs,
            };
            if matches!(outcome, Outcome::Created | Outcome::Overwritten) {
                txn.compare.extend((!self.overwrites).then(|| is_missing(&put.key)));
                txn.success.push(RequestOp { request: Some(Request::RequestPut(put.clone())) });
            }
            outcomes.push(outcome);
        }
        let is_done =
            self.is_dry_run || txn.success.is_empty() || self.client.write(&txn).await?.succeeded;
        Ok(is_done.then_some(outcomes))
    }

    async fn read_current(&self, puts: &[PutRequest]) -> Result<Vec<Option<KeyValue>>, CallError> {
        let ranges =
            puts.iter().map(|put| RangeRequest { key: put.key.clone(), ..Default::default() });
        let success =
            ranges.map(|it| RequestOp { request: Some(Request::RequestRange(it)) }).collect();
        let reply = self.client.read(&TxnRequest { success, ..TxnRequest::default() }).await?;
        let found = reply.responses.into_iter().map(|op| match op.response {
            Some(Response::ResponseRange(mut range)) => range.kvs.pop(),
            _ => None,
        });
        Ok(found.collect())
    }

    async fn accepts_lease(&self, id: i64) -> Result<bool, CallError> {
        if id == 0 || self.lease_rule == LeaseRule::Skip {
            return Ok(id == 0);
        }
        if let Some(exists) = self.leases.borrow().get(&id) {
            return Ok(*exists);
        }
        let exists = self.client.read(&LeaseTimeToLiveRequest { id, keys: false }).await?.ttl >= 0;
        self.leases.borrow_mut().insert(id, exists);
        Ok(exists)
    }
}
