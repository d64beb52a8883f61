use pintle_mvcc::TxnResult;
use pintle_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};

use super::{Effect, RequestResult};
use crate::reply::Reply;
use crate::txn::{self, Plan, TxnExecutor, UnchangedTxn};
use crate::{Error, Rejected, State, put_cost, txn_cost};

impl State {
    pub(super) fn range(&self, range: &RangeRequest) -> Result<RequestResult, Error> {
        let reply = txn::single_range(&self.views.reader, range)?;
        Ok(reply.map(Reply::Range).into())
    }

    pub(super) fn put(
        &mut self,
        put: &PutRequest,
        reply_wanted: bool,
    ) -> Result<RequestResult, Error> {
        let quota_check = self.views.check_quota(put_cost(put));
        let mut executor = self.executor(reply_wanted);
        let reply = txn::single_put(&mut executor, put)?;
        let finished = executor.finish();
        self.publish(finished);
        Ok(RequestResult::from(reply.map(Reply::Put)).or_no_space(quota_check))
    }

    pub(super) fn delete_range(
        &mut self,
        delete: &DeleteRangeRequest,
        reply_wanted: bool,
    ) -> Result<RequestResult, Error> {
        let mut executor = self.executor(reply_wanted);
        let reply = txn::single_delete_range(&mut executor, delete)?;
        let finished = executor.finish();
        self.publish(finished);
        Ok(Reply::DeleteRange(reply).into())
    }

    pub(super) fn txn(
        &mut self,
        txn: &TxnRequest,
        reply_wanted: bool,
    ) -> Result<RequestResult, Error> {
        let quota_check = self.views.check_quota(txn_cost(txn));
        let compact_revision = self.views.reader.compact_revision();
        let mut executor = self.executor(reply_wanted);
        let before = UnchangedTxn { txn: &executor.txn, compact_revision };
        let plan = Plan::new(&before, txn)?;
        let checked = plan.check(&before, &executor.leases.read())?;
        if let Err(rejected) = checked {
            return Ok(rejected.into());
        }
        let reply = executor.run(&plan)?;
        let finished = executor.finish();
        self.publish(finished);
        Ok(RequestResult::from(Reply::Txn(reply)).or_no_space(quota_check))
    }

    pub(super) fn compact(&mut self, revision: i64) -> Result<RequestResult, Error> {
        match self.writer.compact(revision) {
            Ok(job) => Ok(RequestResult::new(Reply::Compaction, Effect::Compaction(job))),
            Err(pintle_mvcc::Error::Compacted) => Ok(Rejected::Compacted.into()),
            Err(pintle_mvcc::Error::FutureRevision) => Ok(Rejected::FutureRevision.into()),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn executor(&mut self, reply_wanted: bool) -> TxnExecutor<'_> {
        TxnExecutor { txn: self.writer.txn(), leases: &self.views.leases, reply_wanted }
    }

    /// Sends the events of a change to the watchers. Must be called before the reply is sent.
    pub(super) fn publish(&self, finished: TxnResult) {
        if finished.changed {
            self.views.hub.publish(finished.revision, finished.events);
        }
    }
}
