//! Quotas per prefix.
//!
//! The guarantee: a client that fills its prefix gets errors for that prefix alone. All other keys
//! stay writable, no alarm is raised, and it can always delete. New keys take a prefix beyond its
//! limit by at most the writes that are in flight. `spare` has the guarantee for its history.
//!
//! Writes are refused before they are proposed, so the log has only ordinary entries.
//!
//! The check has these limits:
//!
//! - Kubernetes can always write `compact_rev_key`, because it needs that key to compact.
//! - Many simultaneous puts with `ignore_value` can take the history far beyond its limit.
//! - The keys of a rule with `enforce: false` also count towards the enforced rule around it.
//! - Each match of a `*` takes about 500 bytes of memory.
//!
//! Files in reading order: `rules`, `cost`, `ledger`, this one, `spare`, `store_check`, `survey`,
//! `metrics`.

mod cost;
mod ledger;
mod metrics;
mod rules;
mod spare;
mod store_check;
mod survey;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use pintle_env::Unpoisoned as _;
use pintle_mvcc::{KeyRange, Reader, Usage};
use pintle_node::{Node, RequiredPermission};
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{InternalRaftRequest, PutRequest, RequestOp, TxnRequest};
use tokio::time::Instant;

use crate::auth::Authorizer;
use crate::rpc::Caller;
use crate::status::{Code, Status};
use cost::{AccountId, Cost};
use ledger::Ledger;
pub use rules::{QuotaLimits, QuotaRuleError, QuotaRules};

/// The delay of a refusal, which slows down clients that repeat their write at once.
const REFUSAL_DELAY: Duration = Duration::from_millis(100);
/// A prefix with more exceptions is not measured for each write near its limit. A measurement then
/// counts for about twenty times as long as it takes.
const FEW_EXCEPTIONS: usize = 200;
const VALIDITY_PER_EXCEPTION: Duration = Duration::from_micros(20);
/// The time between two looks for writes whose results are unknown.
const SETTLE_INTERVAL: Duration = Duration::from_millis(200);

/// The quotas of a member.
pub struct Quotas {
    node: Node,
    ledger: Arc<Mutex<Ledger>>,
    /// One measurement with exceptions runs at a time, and one survey, because they may take long.
    measurement_turn: Arc<tokio::sync::Mutex<()>>,
    survey_turn: Arc<tokio::sync::Mutex<()>>,
    /// The last result of [`Quotas::unused_bytes`], and the time until which it is reused.
    last_unused_bytes: Arc<tokio::sync::Mutex<Option<(u64, Instant)>>>,
}

/// The space of a write in flight. If it is dropped, the write may still be applied, so the space
/// stays reserved for a while.
pub(crate) struct Reservation<'a> {
    quotas: &'a Quotas,
    costs: Vec<Cost>,
}

impl Reservation<'_> {
    /// Frees the space if the write has a known result.
    pub(crate) fn end(mut self, error: Option<&pintle_node::Error>) {
        if !matches!(error, Some(pintle_node::Error::Timeout | pintle_node::Error::LeaderLost)) {
            self.costs
                .drain(..)
                .for_each(|it| self.quotas.ledger().release(&it.account_id(), it.added));
        }
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        for cost in &self.costs {
            let id = cost.account_id().detached();
            *self.quotas.ledger().abandoned.entry(id).or_default() += cost.added;
        }
    }
}

fn lock(ledger: &Mutex<Ledger>) -> MutexGuard<'_, Ledger> {
    ledger.lock().unpoisoned()
}

impl Quotas {
    pub(crate) fn new(node: Node) -> Self {
        Self {
            node,
            ledger: Arc::default(),
            measurement_turn: Arc::default(),
            survey_turn: Arc::default(),
            last_unused_bytes: Arc::default(),
        }
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    /// Runs the periodic tasks of the quotas. To be called once.
    pub async fn watch(&self) -> ! {
        tokio::select! {
            never = self.report() => never,
            never = self.release_abandoned() => never,
        }
    }

    /// Frees the space of writes with unknown results, once a later entry has been applied.
    async fn release_abandoned(&self) -> ! {
        let mut abandoned = HashMap::new();
        loop {
            tokio::time::sleep(SETTLE_INTERVAL).await;
            if abandoned.is_empty() {
                abandoned = std::mem::take(&mut self.ledger().abandoned);
            }
            if !abandoned.is_empty() && self.node.membership().sync_new_entry().await.is_ok() {
                abandoned.drain().for_each(|(id, added)| self.ledger().release(&id, added));
            }
        }
    }

    /// Replaces the rules.
    pub fn set_rules(&self, rules: QuotaRules) {
        tracing::info!(digest = rules.digest(), "read the quotas of prefixes");
        let rules_bytes = rules.size_bytes();
        let mut ledger = self.ledger();
        ledger.rules_bytes = rules_bytes;
        (ledger.rules, ledger.is_outdated) = (Arc::new(rules), false);
        ledger.accounts.values_mut().for_each(|it| (it.measured, it.recent) = (None, None));
    }

    /// Notes that the file of the rules has become invalid.
    pub fn set_outdated(&self) {
        self.ledger().is_outdated = true;
    }

    /// Reserves the space that a request may need, or refuses it.
    pub(crate) async fn admit(
        &self,
        authorizer: &Authorizer,
        caller: &Caller,
        request: &InternalRaftRequest,
    ) -> Result<Reservation<'_>, Status> {
        let mut costs = self.costs(request, cost::estimate);
        if !costs.is_empty() {
            if self.node.auth().is_enabled() {
                Box::pin(self.check_permission(authorizer, caller, request)).await?;
                costs = self.costs(request, cost::estimate);
            }
            if !self.reserve_if_far(&costs) {
                costs = Box::pin(self.measure_and_reserve(request)).await?;
            }
        }
        let reservation = Reservation { quotas: self, costs };
        if !self.has_ample_space(&reservation.costs)
            && let Some(reason) =
                Box::pin(self.find_lack_of_space(request, &reservation.costs)).await?
        {
            reservation.end(None);
            return Err(refuse(reason).await);
        }
        Ok(reservation)
    }

    /// A caller that may not write a prefix must neither reserve its space nor learn its size.
    async fn check_permission(
        &self,
        authorizer: &Authorizer,
        caller: &Caller,
        request: &InternalRaftRequest,
    ) -> Result<(), pintle_node::Error> {
        let put =
            request.put.clone().map(|put| RequestOp { request: Some(Request::RequestPut(put)) });
        let of_put = TxnRequest { success: Vec::from_iter(put), ..TxnRequest::default() };
        let required = RequiredPermission::Txn(request.txn.as_ref().unwrap_or(&of_put));
        if authorizer.permit(caller, required).await.is_err() {
            // Another member may just have granted the permission.
            self.node.read_barrier().await?;
            authorizer.permit(caller, required).await?;
        }
        Ok(())
    }

    fn reserve_if_far(&self, costs: &[Cost]) -> bool {
        // With the lock taken first, each write counts as in flight or as growth.
        let mut ledger = self.ledger();
        ledger.reserve_if_far(costs, self.node.reads().with_store(Reader::growth))
    }

    fn usage_of_key(&self, put: &PutRequest) -> Usage {
        self.node.reads().with_store(|store| store.usage(&KeyRange::Single(put.key.clone())))
    }

    fn costs(
        &self,
        request: &InternalRaftRequest,
        of_new_value: impl Fn(&PutRequest) -> Usage,
    ) -> Vec<Cost> {
        let ledger = self.ledger();
        cost::of_request(request, &ledger.rules, |put, id| {
            if !put.ignore_value {
                return of_new_value(put);
            }
            let in_flight = ledger.accounts.get(id).map(|it| it.in_flight);
            cost::of_kept_value(self.usage_of_key(put), in_flight.unwrap_or_default())
        })
    }

    async fn measure_and_reserve(
        &self,
        request: &InternalRaftRequest,
    ) -> Result<Vec<Cost>, Status> {
        let rules = Arc::clone(&self.ledger().rules);
        let exact_costs = || self.costs(request, |put| cost::exact(put, self.usage_of_key(put)));
        self.measure(&rules, &self.costs(request, cost::estimate)).await?;
        // Other writes may have been admitted meanwhile.
        let costs = self.costs(request, cost::estimate);
        if self.reserve_if_far(&costs) {
            return Ok(costs);
        }
        let growth = self.node.reads().with_store(Reader::growth);
        if costs.iter().any(|cost| cost.limits.is_enforced && !self.ledger().is_far(cost, growth)) {
            // This member may not have applied the last writes and deletions yet.
            self.node.read_barrier().await?;
            let costs = exact_costs();
            self.ledger().expire_doubtful(&costs, Instant::now());
            self.measure(&rules, &costs).await?;
        }
        let costs = exact_costs();
        let used = |prefix: &Bytes| self.node.reads().with_store(|it| it.usage_of_prefix(prefix));
        // The measurements are void if the rules have changed meanwhile.
        let reserved = Some(self.ledger())
            .filter(|it| Arc::ptr_eq(&it.rules, &rules))
            .map(|mut it| it.reserve(&costs, used));
        match reserved {
            None => Ok(Vec::new()),
            Some(Ok(())) => Ok(costs),
            Some(Err(reason)) => Err(refuse(reason).await),
        }
    }

    /// Updates the accounts of these prefixes.
    async fn measure(
        &self,
        rules: &Arc<QuotaRules>,
        costs: &[Cost],
    ) -> Result<(), pintle_node::Error> {
        let asked_at = Instant::now();
        for id in costs.iter().map(Cost::account_id) {
            let is_recent =
                || self.ledger().account(&id).recent.is_some_and(|(_, end)| asked_at < end);
            if is_recent() {
                continue;
            }
            let store = self.node.reads().with_store(Reader::clone);
            if !rules.has_exceptions(&id.prefix, id.is_enforced) {
                update_account(&self.ledger, rules, &store, &id, false);
                continue;
            }
            let turn = Arc::clone(&self.measurement_turn).lock_owned().await;
            if !is_recent() {
                let (ledger, rules) = (Arc::clone(&self.ledger), Arc::clone(rules));
                let update = move || {
                    update_account(&ledger, &rules, &store, &id, true);
                    drop(turn);
                };
                self.node.run_blocking(update).await?;
            }
        }
        Ok(())
    }
}

async fn refuse(reason: String) -> Status {
    tokio::time::sleep(REFUSAL_DELAY).await;
    Status::new(Code::ResourceExhausted, reason)
}

fn update_account(
    ledger: &Mutex<Ledger>,
    rules: &Arc<QuotaRules>,
    store: &Reader,
    id: &AccountId,
    has_exceptions: bool,
) {
    let (begun, growth) = (Instant::now(), store.growth());
    let exceptions = match has_exceptions {
        true => ledger::find_prefixes(store, rules, &id.prefix, id.is_enforced).split_off(1),
        false => Vec::new(),
    };
    let used = ledger::measure(store, &id.prefix, &exceptions);
    let valid_until = match exceptions.len() {
        ..=FEW_EXCEPTIONS => begun,
        count => Instant::now() + VALIDITY_PER_EXCEPTION.mul_f64(count as f64),
    };
    let mut ledger = lock(ledger);
    if Arc::ptr_eq(rules, &ledger.rules) {
        let account = ledger.account(id);
        account.measured = Some((used, growth));
        account.recent = has_exceptions.then_some((used, valid_until));
    }
}

/// Returns the message for the usage of a prefix.
pub(crate) fn usage_message(
    (prefix, usage): (Bytes, Usage),
) -> pintle_proto::pintlepb::PrefixUsage {
    let Usage { keys, bytes, history_bytes } = usage;
    pintle_proto::pintlepb::PrefixUsage { prefix, keys, bytes, history_bytes }
}
