//! Flow control in both directions.

use super::*;

fn head() -> Vec<u8> {
    block_of(&[(":status", "200")])
}

fn pattern(bytes: usize, seed: usize) -> Bytes {
    (0..bytes).map(|at| ((at * 31 + seed) % 251) as u8).collect()
}

#[test]
fn data_waits_for_both_windows() {
    let mut peer = Peer::new(Config::default());
    let stream = peer.open(1);
    let whole = pattern(200_000, 0);
    peer.connection.headers(stream, &head(), false);
    peer.connection.data(stream, &[], whole.clone());
    peer.connection.trailers(stream, Bytes::from_static(b"\x88"));
    let (mut received, ended) = body(&peer.received(), 1);
    assert_eq!((received.len(), ended), (65_535, false));
    // Neither the stream window alone nor the connection window alone is enough.
    peer.send(&window(1, 100_000));
    assert!(peer.received().is_empty());
    peer.send(&window(0, 50_000));
    received.extend(body(&peer.received(), 1).0);
    assert_eq!(received.len(), 115_535);
    assert_eq!(peer.connection.queued(stream), 200_000 - received.len());
    peer.send(&window(0, 1 << 20));
    received.extend(body(&peer.received(), 1).0);
    assert_eq!(received.len(), 165_535);
    peer.send(&window(1, 1 << 20));
    let sent = peer.received();
    let (rest, ended) = body(&sent, 1);
    received.extend(rest);
    assert!(received == whole && ended);
    // The request has not ended, so the stream is reset after the response.
    assert_eq!(sent.last().map(|(frame, _)| frame.kind), Some(kind::RST_STREAM));
}

#[test]
fn a_new_initial_window_changes_open_streams() {
    let mut peer = Peer::new(Config::default());
    peer.send(&window(0, 1 << 20));
    let stream = peer.open(1);
    peer.connection.headers(stream, &head(), false);
    peer.connection.data(stream, &[], pattern(60_000, 0));
    assert_eq!(body(&peer.received(), 1).0.len(), 60_000);
    // The stream window was 5535. Now it is 1000 - 60000, and must become positive first.
    peer.send(&settings(&[(setting::INITIAL_WINDOW_SIZE, 1000)]));
    peer.received();
    peer.connection.data(stream, &[], pattern(10_000, 1));
    assert!(peer.received().is_empty());
    peer.send(&window(1, 59_000));
    assert!(peer.received().is_empty());
    peer.send(&window(1, 10));
    assert_eq!(body(&peer.received(), 1).0, pattern(10_000, 1)[..10]);
    peer.send(&settings(&[(setting::INITIAL_WINDOW_SIZE, 2000)]));
    assert_eq!(body(&peer.received(), 1).0, pattern(10_000, 1)[10..1010]);
    let next = peer.open(3);
    peer.connection.headers(next, &head(), false);
    peer.connection.data(next, &[], pattern(10_000, 2));
    assert_eq!(body(&peer.received(), 3).0.len(), 2000);
}

#[test]
fn a_stream_without_window_does_not_block_others() {
    let mut peer = Peer::new(Config::default());
    peer.send(&window(0, 1 << 20));
    let (stuck, other) = (peer.open(1), peer.open(3));
    peer.connection.headers(stuck, &head(), false);
    peer.connection.headers(other, &head(), false);
    peer.connection.data(stuck, &[], pattern(500_000, 0));
    assert_eq!(body(&peer.received(), 1).0.len(), 65_535);
    for _ in 0..10 {
        peer.connection.data(other, b"prefix", pattern(5000, 1));
        assert_eq!(body(&peer.received(), 3).0.len(), 5006);
    }
}

#[test]
fn streams_share_the_connection_window() {
    let mut peer = Peer::new(Config::default());
    let streams = [peer.open(1), peer.open(3), peer.open(5)];
    peer.send(&[window(1, 1 << 20), window(3, 1 << 20), window(5, 1 << 20)].concat());
    for stream in streams {
        peer.connection.headers(stream, &head(), false);
        peer.connection.data(stream, &[], pattern(100_000, 0));
    }
    peer.received();
    peer.send(&window(0, 90_000));
    let sent = peer.received();
    for id in [1, 3, 5] {
        assert!(body(&sent, id).0.len() >= 16_384, "{id}");
    }
}

#[test]
fn reports_streams_that_have_capacity_again() {
    let mut peer = Peer::new(Config::default());
    let stream = peer.open(1);
    peer.connection.headers(stream, &head(), false);
    assert!(peer.connection.has_capacity(stream));
    peer.connection.data(stream, &[], pattern(200_000, 0));
    peer.received();
    assert!(!peer.connection.has_capacity(stream));
    peer.send(&[window(0, 50_000), window(1, 50_000)].concat());
    peer.received();
    assert_eq!(peer.connection.next_with_capacity(), None);
    peer.send(&[window(0, 60_000), window(1, 60_000)].concat());
    peer.received();
    assert_eq!(peer.connection.next_with_capacity(), Some(stream));
    assert_eq!(peer.connection.next_with_capacity(), None);
    assert!(peer.connection.has_capacity(stream));
}

#[test]
fn received_data_is_returned_to_the_windows() {
    let config = Config {
        stream_window_bytes: 70_000,
        connection_window_bytes: 200_000,
        ..Config::default()
    };
    let mut peer = Peer::new(config);
    let stream = peer.open(1);
    let part = data(1, &pattern(16_000, 0), false);
    peer.send(&[&part[..], &part, &part].concat());
    assert!(peer.received().is_empty());
    peer.send(&part);
    // The connection window is returned at once, the stream window only with `release`.
    let sent = peer.received();
    assert_eq!(kinds(&sent), [(kind::WINDOW_UPDATE, 0)]);
    assert_eq!(sent[0].1, 64_000_u32.to_be_bytes());
    peer.connection.release(stream, 20_000);
    assert!(peer.received().is_empty());
    peer.connection.release(stream, 20_000);
    let sent = peer.received();
    assert_eq!(kinds(&sent), [(kind::WINDOW_UPDATE, 1)]);
    assert_eq!(sent[0].1, 40_000_u32.to_be_bytes());
    // `release` returns no more than was received.
    peer.connection.release(stream, usize::MAX / 4);
    assert!(peer.received().is_empty());
}

#[test]
fn data_beyond_a_window_is_an_error() {
    let config = Config {
        stream_window_bytes: 20_000,
        connection_window_bytes: 100_000,
        ..Config::default()
    };
    let mut peer = Peer::new(config);
    let stream = peer.open(1);
    let part = data(1, &pattern(15_000, 0), false);
    peer.send(&part);
    let events = peer.send(&part);
    assert_eq!(events, [OwnedEvent::Reset(stream, ErrorCode::FLOW_CONTROL_ERROR)]);
    assert_eq!(peer.connection.open_streams(), 0);
    // The connection window is returned at half of its size, so a peer that respects the frame size
    // can never exceed it, however small the configured window is.
    let tiny = Config { connection_window_bytes: 0, ..Config::default() };
    let mut peer = Peer::new(tiny);
    peer.open(1);
    let parts: Vec<u8> = (0..5).flat_map(|_| data(1, &pattern(16_000, 0), false)).collect();
    peer.send(&parts);
    assert!(!peer.connection.is_closed());
}

#[test]
fn many_streams_share_the_capacity_but_an_empty_queue_always_has_some() {
    let mut peer = Peer::new(Config { max_concurrent_streams: u32::MAX, ..Config::default() });
    peer.send(&settings(&[(setting::INITIAL_WINDOW_SIZE, 0)]));
    let streams: Vec<_> = (0..2048).map(|number| peer.open(2 * number + 1)).collect();
    for &stream in &streams {
        peer.connection.headers(stream, &head(), false);
        while peer.connection.has_capacity(stream) {
            peer.connection.data(stream, &[], pattern(1024, 0));
        }
        assert_eq!(peer.connection.queued(stream), 4096);
    }
    peer.send(&window(1, 1));
    peer.received();
    assert_eq!(peer.connection.next_with_capacity(), Some(streams[0]));
}
