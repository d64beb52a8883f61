use std::sync::{Arc, Mutex};
use std::time::Duration;

use pintle_env::{Clock, SimDisk};
use pintle_proto::etcdserverpb::{InternalRaftRequest, PutRequest};

use crate::{Bootstrap, Environment, Error, Fatal, Options, Running};

/// A clock that stands still, and panics once when the thread with a certain name reads it.
#[derive(Debug, Default)]
struct FaultyClock {
    panics_on: Mutex<Option<String>>,
}

impl Clock for FaultyClock {
    fn now(&self) -> Duration {
        let is_current = |name: &mut String| std::thread::current().name() == Some(name);
        let panics = self.panics_on.lock().unwrap().take_if(is_current).is_some();
        assert!(!panics, "planted");
        Duration::ZERO
    }

    fn unix(&self) -> Duration {
        Duration::from_secs(1)
    }
}

/// Starts a sole member, and writes a key. Returns the revision of that write, too.
async fn start(disk: &SimDisk, clock: &Arc<FaultyClock>) -> (Running, i64) {
    let environment = Environment { disk: Arc::new(disk.clone()), clock: Arc::clone(clock) as _ };
    let bootstrap = Some(Bootstrap::with_new([("m", ["http://m:2380"])], ""));
    let options = Options { bootstrap, ..Options::new("m", "/data") };
    let running = Running::start(environment, options).unwrap();
    running.publish().await.unwrap();
    let revision = put(&running).await.unwrap();
    (running, revision)
}

async fn put(running: &Running) -> Result<i64, Error> {
    let put = Some(PutRequest { key: "key".into(), ..Default::default() });
    Ok(running.node().propose(InternalRaftRequest { put, ..Default::default() }).await?.1)
}

#[tokio::test]
async fn a_member_that_is_stopped_or_dropped_leaves_nothing_behind() {
    let (disk, clock) = (SimDisk::new(1), Arc::default());
    for expected in 2..6 {
        let (running, revision) = start(&disk, &clock).await;
        assert_eq!(revision, expected);
        if revision % 2 == 0 {
            running.stop().unwrap()
        } else {
            drop(running)
        }
        // Each thread and each open file has the clock.
        assert_eq!(Arc::strong_count(&clock), 1);
    }
}

#[tokio::test]
async fn each_member_has_its_own_metrics() {
    let (first, _) = start(&SimDisk::new(1), &Arc::default()).await;
    let (second, _) = start(&SimDisk::new(2), &Arc::default()).await;
    put(&second).await.unwrap();
    let puts = [first, second].map(|running| {
        let families = running.node().metrics_registry().gather();
        let puts = families.iter().find(|it| it.name() == "etcd_mvcc_put_total").unwrap();
        puts.get_metric()[0].get_counter().get_value()
    });
    assert_eq!(puts, [1.0, 2.0]);
}

#[tokio::test]
async fn a_panic_fails_the_member_and_loses_no_write() {
    for thread in ["raft", "db", "request", "lock-holder"] {
        let (disk, clock) = (SimDisk::new(1), Arc::default());
        let (running, revision) = start(&disk, &clock).await;
        let (node, mut failure) = (running.node(), running.failure());
        *clock.panics_on.lock().unwrap() = Some(thread.to_owned());
        let caller = std::thread::Builder::new().name(thread.to_owned());
        match thread {
            "db" => assert_eq!(node.maintenance().flush().await, Err(Error::Stopped)),
            "request" => {
                let driver = Arc::clone(&node.driver);
                let step = move || driver.step(&mut driver.raft_loop(), &mut Default::default());
                caller.spawn(step).unwrap().join().expect("the caller does not panic");
            }
            "lock-holder" => {
                let driver = Arc::clone(&node.driver);
                let poison =
                    move || drop((driver.raft_loop(), driver.context.environment.clock.now()));
                caller.spawn(poison).unwrap().join().unwrap_err();
            }
            _ => {}
        }
        let fatal = failure.wait_for(Option::is_some).await.unwrap().clone().unwrap();
        let Fatal::Panic(message) = &*fatal else { panic!("{thread}: {fatal}") };
        assert!(message == "planted" || thread == "lock-holder", "{message}");
        assert_eq!(put(&running).await, Err(Error::Stopped));
        assert_eq!(node.read_barrier().await, Err(Error::Stopped));
        let step = node.driver.raft_loop().step(Duration::ZERO, &mut Default::default());
        assert!(matches!(step, Err(Fatal::Failed)), "{thread}");
        assert!(matches!(running.stop(), Err(Fatal::Panic(_))), "{thread}");
        assert_eq!(Arc::strong_count(&clock), 1, "{thread}");
        assert_eq!(start(&disk, &clock).await.1, revision + 1, "{thread}");
    }
}
