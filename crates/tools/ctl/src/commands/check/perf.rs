use std::time::Duration;

use pintle_cli::{FlagKind, flag};

use super::load::{Amount, Report};
use super::test_keys::{Puts, TestKeys};
use super::{AUTO_COMPACT, AUTO_DEFRAG, Size, free_space};
use crate::commands::Command;
use crate::{Context, Error};

const DURATION: Duration = Duration::from_secs(60);
/// The part of the intended rate that must be reached.
const MIN_RATE: f64 = 0.9;
/// The limits for the slowest put and for the standard deviation, in seconds.
const MAX_SLOWEST: f64 = 0.5;
const MAX_DEVIATION: f64 = 0.1;

/// `check perf`.
pub(super) const COMMAND: Command = Command {
    usage: "perf [options]",
    short: "Writes for a minute, and judges rate and latency",
    flags: &[
        AUTO_COMPACT,
        AUTO_DEFRAG,
        flag(
            "load",
            FlagKind::Text,
            "s",
            "number of clients and rate of writes, in rising order: s, m, l or xl",
        )
        .values(&["s", "m", "l", "xl"]),
        flag(
            "prefix",
            FlagKind::Text,
            "/etcdctl-check-perf/",
            "put the test keys under this prefix, which must be unused",
        ),
    ],
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

/// As with etcdctl, a signal ends the load early, and the results are those until then.
async fn run(context: &mut Context) -> Result<(), Error> {
    let size = Size::read(context.flags())?;
    let per_second = match size {
        Size::Small => 150,
        Size::Medium => 1000,
        Size::Large => 8000,
        Size::ExtraLarge => 15_000,
    };
    let mut keys = TestKeys::new(context, "'").await?;
    let amount = Amount::Rate { per_second, duration: DURATION };
    let puts = Puts { amount, clients: size.clients(), key_bytes: 256, value_bytes: 1024 };
    let (report, _) = keys.write(puts).await?;
    match keys.delete().await? {
        Ok(revision) => free_space(context, &keys.client, revision).await?,
        Err(error) => context
            .write_line(format_args!("FAIL: Cleanup failed during key deletion: ERROR({error})"))?,
    }
    let (lines, passed) = judge(&report, per_second);
    for line in lines {
        context.write_line(line)?;
    }
    if passed { Ok(()) } else { Err(Error::reported()) }
}

/// Returns the result as etcdctl prints it, and whether all limits are kept.
fn judge(report: &Report, per_second: u32) -> (Vec<String>, bool) {
    let (rate, slowest, deviation) = (report.rate(), report.slowest, report.deviation());
    let shown_rate = rate as u64 + 1;
    let mut lines = report.describe_errors();
    let mut passed = lines.is_empty();
    let mut add = |is_good: bool, good: String, bad: String| {
        lines.push(if is_good { good } else { bad });
        passed &= is_good;
    };
    add(
        rate / f64::from(per_second) > MIN_RATE,
        format!("PASS: Throughput is {shown_rate} writes/s"),
        format!("FAIL: Throughput too low: {shown_rate} writes/s"),
    );
    add(
        slowest <= MAX_SLOWEST,
        format!("PASS: Slowest request took {slowest:.6}s"),
        format!("Slowest request took too long: {slowest:.6}s"),
    );
    add(
        deviation <= MAX_DEVIATION,
        format!("PASS: Stddev is {deviation:.6}s"),
        format!("Stddev too high: {deviation:.6}s"),
    );
    lines.push(if passed { "PASS" } else { "FAIL" }.to_owned());
    (lines, passed)
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::commands::check::load::Load;

    async fn measure(client_0: Duration, others: Duration) -> (Vec<String>, bool) {
        let amount = Amount::Rate { per_second: 150, duration: Duration::from_secs(10) };
        let call = move |client| async move {
            sleep(if client == 0 { client_0 } else { others }).await;
            Ok(())
        };
        judge(&Load::new(amount).run(50, call).await, 150)
    }

    #[tokio::test(start_paused = true)]
    async fn prints_the_texts_of_etcdctl() {
        let fast = Duration::from_millis(2);
        let (lines, passed) = measure(fast, fast).await;
        assert!(passed);
        assert_eq!(
            lines,
            [
                "PASS: Throughput is 151 writes/s",
                "PASS: Slowest request took 0.002000s",
                "PASS: Stddev is 0.000000s",
                "PASS"
            ]
        );
        let (lines, passed) = measure(Duration::from_secs(2), Duration::from_millis(500)).await;
        assert!(!passed);
        let starts = ["FAIL: Throughput too low: ", "Slowest request took too long: 2.000000s"];
        assert!(lines.iter().zip(starts).all(|(line, start)| line.starts_with(start)), "{lines:?}");
        assert!(lines[2].starts_with("Stddev too high: 0.1"), "{lines:?}");
        assert_eq!(lines[3], "FAIL");
    }
}
