use crate::client::Client;

/// The expected events are those of etcd 3.4.23 for the same requests.
#[test]
fn watchers_get_the_same_events_as_in_etcd() {
    let mut client = Client::new();
    let paths = [
        "/w/a stream",
        "/w stream recursive",
        "/w/a/b stream",
        "/w/_h stream recursive",
        "/ stream recursive",
        "/w/a/zz stream",
        "/w",
        "/w/a/b",
        "/w recursive waitIndex=3",
    ];
    let mut watches = paths.map(|path| client.watch(path));
    client.run_all(&[
        "PUT /w/a/b value=1",
        "PUT /w/_h/x value=2",
        "PUT /w/a/_h value=3",
        "DELETE /w/a recursive=true",
        "PUT /foo value=1 ttl=5",
        "PUT /foo refresh=true ttl=5",
        "PUT /w/z",
    ]);
    let events = watches.each_mut().map(|watch| watch.events().join(", "));
    let expected = [
        "delete /w/a 4, delete /w/a 4",
        "set /w/a/b 1, delete /w/a 4, set /w/z 7",
        "set /w/a/b 1, delete /w/a 4",
        "set /w/_h/x 2",
        "set /w/a/b 1, delete /w/a 4, set /foo 5, set /w/z 7",
        "",
        "",
        "set /w/a/b 1, end",
        "delete /w/a 4, end",
    ];
    for (path, (events, expected)) in paths.iter().zip(events.iter().zip(expected)) {
        assert_eq!(events, expected, "{path}");
    }
}

#[test]
fn a_watch_can_begin_in_the_past() {
    let mut client = Client::new();
    client.run_all(&[
        "PUT /a/b value=1",
        "PUT /a/_h value=1",
        "PUT /a/b ttl=9 refresh=true",
        "PUT /a/b value=2",
        "DELETE /a recursive=true",
    ]);
    for (watch, expected) in [
        ("/a/b waitIndex=1", "set /a/b 1, end"),
        // Refreshes are skipped.
        ("/a/b waitIndex=2", "set /a/b 4, end"),
        // Hidden nodes are included.
        ("/a recursive waitIndex=2", "set /a/_h 2, end"),
        // The removal of `/a` matches all keys that begin with it.
        ("/a/none waitIndex=1", "delete /a 5, end"),
        ("/ab waitIndex=1", "delete /a 5, end"),
        ("/a/b waitIndex=6", ""),
        ("/b waitIndex=1", ""),
        // A stream gets only one event of the past, and then waits forever.
        ("/a/b stream waitIndex=1", "set /a/b 1"),
    ] {
        assert_eq!(client.watch(watch).events().join(", "), expected, "{watch}");
    }
    let mut stream = client.watch("/a/b stream waitIndex=1");
    client.run_all(&["PUT /a/b value=3"]);
    assert_eq!(stream.events(), ["set /a/b 1"]);
}

#[test]
fn a_watch_of_cleared_history_fails() {
    let mut client = Client::new();
    for value in 0..1005 {
        client.run(&format!("PUT /a value={value}"));
    }
    let error = client.try_watch("/a waitIndex=5").err().expect("event 5 is gone");
    assert_eq!(
        error,
        "400 {\"errorCode\":401,\
         \"message\":\"The event in requested index is outdated and cleared\",\
         \"cause\":\"the requested history has been cleared [6/5]\",\"index\":1005}"
    );
    assert_eq!(client.watch("/a waitIndex=6").events(), ["set /a 6", "end"]);
    assert_eq!(client.watch("/a waitIndex=1005").events(), ["set /a 1005", "end"]);
    assert_eq!(client.watch("/a").watcher.start_index(), 1005);
}

#[test]
fn events_call_the_waker() {
    let mut client = Client::new();
    let mut watch = client.watch("/a");
    assert!(watch.events().is_empty());
    client.run("PUT /b");
    assert_eq!(watch.wakes(), 0);
    client.run("PUT /a");
    assert_eq!(watch.wakes(), 1);
    assert_eq!(watch.events(), ["set /a 2", "end"]);
    assert_eq!(client.store.stats().watchers, 0);
}

#[test]
fn dropping_a_watcher_removes_it() {
    let client = Client::new();
    let watches = ["/a", "/a", "/b stream"].map(|path| client.watch(path));
    assert_eq!(client.store.stats().watchers, 3);
    drop(watches);
    assert_eq!(client.store.stats().watchers, 0);
}

#[test]
fn a_stream_ends_when_its_client_is_too_slow() {
    let mut client = Client::new();
    let mut watch = client.watch("/ recursive stream");
    for _ in 0..150 {
        client.run("PUT /a");
    }
    let events = watch.events();
    assert_eq!(events.len(), 101);
    assert_eq!(events[99..], ["set /a 100", "end"]);
}

#[test]
fn a_snapshot_brings_the_missed_events_to_watchers() {
    let mut leader = Client::new();
    let follower = || {
        let mut client = Client::new();
        client.run("PUT /a");
        client
    };
    leader.run_all(&["PUT /a", "PUT /b", "PUT /c/d", "DELETE /c recursive=true"]);
    let mut client = follower();
    let mut watches =
        ["/a", "/ recursive stream", "/c/d waitIndex=4"].map(|path| client.watch(path));
    client.store.restore(leader.store.snapshot());
    let events = watches.each_mut().map(|watch| watch.events().join(", "));
    assert_eq!(events, ["", "set /b 2, set /c/d 3, delete /c 4", "delete /c 4, end"]);
    client.run("PUT /a");
    assert_eq!(watches[0].events(), ["set /a 5", "end"]);

    for _ in 0..1000 {
        leader.run("PUT /b");
    }
    let mut client = follower();
    let mut watch = client.watch("/a");
    client.store.restore(leader.store.snapshot());
    assert_eq!(watch.events(), ["end"]);
}
