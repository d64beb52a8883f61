//! A histogram for values that many threads observe at a high rate.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Histogram, HistogramOpts};

const SHARDS: usize = 16;

static NEXT_SHARD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SHARD: usize = NEXT_SHARD.fetch_add(1, Ordering::Relaxed) % SHARDS;
}

/// A histogram of which each thread writes its own copy, so that no cache line moves between cores.
/// It is collected as the sum of the copies.
#[derive(Debug, Clone)]
pub(crate) struct ShardedHistogram(Arc<[Histogram]>);

impl ShardedHistogram {
    pub(crate) fn new(opts: &HistogramOpts) -> prometheus::Result<Self> {
        let shards = (0..SHARDS).map(|_| Histogram::with_opts(opts.clone()));
        Ok(Self(shards.collect::<Result<_, _>>()?))
    }

    pub(crate) fn observe(&self, value: f64) {
        self.0[SHARD.with(|shard| *shard)].observe(value);
    }
}

impl Collector for ShardedHistogram {
    fn desc(&self) -> Vec<&Desc> {
        self.0[0].desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut families = self.0[0].collect();
        let metric = &mut families[0].mut_metric()[0];
        let mut sum = metric.get_histogram().clone();
        let mut buckets = sum.get_bucket().to_vec();
        for shard in self.0[1..].iter().flat_map(Collector::collect) {
            let shard = shard.get_metric()[0].get_histogram();
            sum.set_sample_count(sum.get_sample_count() + shard.get_sample_count());
            sum.set_sample_sum(sum.get_sample_sum() + shard.get_sample_sum());
            for (bucket, added) in buckets.iter_mut().zip(shard.get_bucket()) {
                bucket.set_cumulative_count(bucket.cumulative_count() + added.cumulative_count());
            }
        }
        sum.set_bucket(buckets);
        metric.set_histogram(sum);
        families
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_values_of_all_threads_are_collected_like_those_of_one_histogram() {
        let opts = HistogramOpts::new("name", "help").buckets(vec![1.0, 10.0]);
        let (sharded, plain) = (ShardedHistogram::new(&opts), Histogram::with_opts(opts));
        let (sharded, plain) = (sharded.unwrap(), plain.unwrap());
        for value in (0..2 * SHARDS).map(|value| value as f64) {
            std::thread::scope(|scope| drop(scope.spawn(|| sharded.observe(value))));
            plain.observe(value);
        }
        assert_eq!(sharded.collect(), plain.collect());
    }
}
