//! A connection with much work lets the other tasks of its thread run.

use futures_util::FutureExt as _;

use super::*;
use crate::unary_reply::UnaryReply;

const CALLS: usize = 100;

/// The number of steps that [`work`] has done.
static STEPS: AtomicUsize = AtomicUsize::new(0);

/// Occupies its thread for a millisecond when its request arrives, and again when it is woken.
pub(super) async fn work(request: Bytes) -> Result<UnaryReply, Status> {
    static ALL_ARRIVED: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(0);
    let step = || {
        // It moves the clock at once, and would then yield.
        tokio::time::advance(Duration::from_millis(1)).now_or_never();
        STEPS.fetch_add(1, Ordering::SeqCst) + 1
    };
    if step() == CALLS {
        ALL_ARRIVED.close();
    }
    let _closed = ALL_ARRIVED.acquire().await;
    step();
    Ok(request.into())
}

#[tokio::test(start_paused = true)]
async fn other_tasks_run_between_the_calls_of_a_busy_connection() {
    let mut client = Client::new().await;
    let mut responses = Vec::new();
    for _ in 0..CALLS {
        let (response, mut body) = client.call("Work").await;
        body.send_data(framed(b"x"), true).expect("the stream is open");
        responses.push(response);
    }
    let mut steps = 0;
    while steps < 2 * CALLS {
        tokio::task::yield_now().await;
        let before = std::mem::replace(&mut steps, STEPS.load(Ordering::SeqCst));
        assert!(steps - before <= CALLS * 2 / 3, "from {before} to {steps} steps without a pause");
    }
    for response in responses {
        assert_eq!(finish(response).await.0, framed(b"x"));
    }
}
