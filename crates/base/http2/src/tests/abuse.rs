//! Peers that try to exhaust the server.

use super::*;

/// Sends generated frames and reads the output until the connection is closed. Returns the number
/// of rounds.
fn frames_until_goaway(mut next: impl FnMut(u32) -> Vec<u8>) -> u32 {
    let mut peer = Peer::new(Config::default());
    for turn in 0..50_000 {
        peer.send(&next(turn));
        if peer.connection.is_closed() {
            assert_eq!(peer.expect_goaway(), ErrorCode::ENHANCE_YOUR_CALM);
            return turn;
        }
        peer.received();
    }
    panic!("the connection was not closed");
}

#[test]
fn floods_of_useless_frames_close_the_connection() {
    let id = |turn: u32| turn * 2 + 1;
    let reset = |id: u32| frame_of(kind::RST_STREAM, 0, id, &8_u32.to_be_bytes());
    // Rapid reset: requests that are cancelled at once.
    frames_until_goaway(|turn| [request(id(turn)), reset(id(turn))].concat());
    // Requests that we have to reset.
    frames_until_goaway(|turn| [request(id(turn)), window(id(turn), 0)].concat());
    frames_until_goaway(|_| frame_of(kind::PING, 0, 0, &[0; 8]));
    frames_until_goaway(|_| settings(&[]));
    frames_until_goaway(|_| frame_of(kind::SETTINGS, flag::ACK, 0, b""));
    frames_until_goaway(|_| frame_of(kind::PRIORITY, 0, 1, &[0; 5]));
    frames_until_goaway(|_| frame_of(0xee, 0, 1, b"?"));
    let empty = |turn| if turn == 0 { request(1) } else { data(1, b"", false) };
    frames_until_goaway(empty);
    // DATA frames with nothing but padding.
    let padding = |turn| {
        let padded = frame_of(kind::DATA, flag::PADDED, 1, b"\x02\0\0");
        if turn == 0 { request(1) } else { padded }
    };
    frames_until_goaway(padding);
}

#[test]
fn endless_header_blocks_close_the_connection() {
    let empty = frames_until_goaway(|turn| {
        let kind = if turn == 0 { kind::HEADERS } else { kind::CONTINUATION };
        frame_of(kind, 0, 1, b"")
    });
    assert!(empty < 100, "{empty}");
    let full = frames_until_goaway(|turn| {
        let kind = if turn == 0 { kind::HEADERS } else { kind::CONTINUATION };
        frame_of(kind, 0, 1, &[0; 16_000])
    });
    assert!(full < 10, "{full}");
}

#[test]
fn highly_compressed_headers_count_as_many_useless_frames() {
    // A field of 4 KB is added to the dynamic table. Then each byte refers to it.
    let mut block = block_of(&REQUEST_HEADERS);
    block.extend([0x40, 1, b'x', 127, 0xa1, 0x1e]);
    block.extend([b'v'; 4000]);
    block.extend([0xbe; 10_000]);
    let end = flag::END_HEADERS | flag::END_STREAM;
    let turns = frames_until_goaway(|turn| frame_of(kind::HEADERS, end, turn * 2 + 1, &block));
    assert!(turns < 150, "{turns}");
}

#[test]
fn slow_pings_and_cancelled_calls_do_not_close_the_connection() {
    let mut peer = Peer::new(Config::default());
    for _ in 0..20 {
        for _ in 0..4000 {
            peer.send(&frame_of(kind::PING, 0, 0, &[0; 8]));
        }
        peer.connection.decay_useless_frames();
        peer.received();
    }
    assert!(!peer.connection.is_closed());
    // Cancelled calls among successful ones are unlimited.
    let mut peer = Peer::new(Config::default());
    for turn in 0..40_000_u32 {
        let (good, bad) = (turn * 4 + 1, turn * 4 + 3);
        let stream = peer.open(good);
        peer.connection.headers(stream, &block_of(&[(":status", "200")]), true);
        peer.send(&data(good, b"", true));
        peer.open(bad);
        peer.send(&frame_of(kind::RST_STREAM, 0, bad, &8_u32.to_be_bytes()));
        peer.received();
    }
    assert!(!peer.connection.is_closed());
}

#[test]
fn nothing_is_read_while_the_output_is_full() {
    let mut peer = Peer::new(Config::default());
    let ping = frame_of(kind::PING, 0, 0, &[0; 8]);
    let flood: Vec<u8> = ping.iter().copied().cycle().take(ping.len() * 100_000).collect();
    let mut total = 0;
    for _ in 0..20 {
        // The limit on PINGs is not the subject of this test.
        (0..20).for_each(|_| peer.connection.decay_useless_frames());
        total += peer.send(&flood[..ping.len() * 9000]).len();
    }
    assert!(total < 70_000 && peer.connection.output().len() < (1 << 20) + 100, "{total}");
    assert!(!peer.connection.is_closed());
    let mut peer = Peer::new(Config::default());
    let stream = peer.open(1);
    peer.connection.headers(stream, &block_of(&[(":status", "200")]), false);
    peer.connection.headers(stream, &[0; 100], false);
    // The output is now so large that no more input is read.
    peer.connection.trailers(stream, vec![0; 2 << 20].into());
    assert!(peer.connection.is_output_full());
    assert!(peer.send(&request(3)).is_empty());
    assert_eq!(peer.unread, request(3));
    peer.received();
    assert_eq!(peer.send(&[]).len(), 1);
}

#[test]
fn the_list_of_scheduled_slots_is_no_longer_than_the_slots() {
    let mut peer = Peer::new(Config::default());
    let first = peer.open(1);
    peer.connection.headers(first, &block_of(&[(":status", "200")]), false);
    peer.connection.data(first, &[], Bytes::from(vec![0; 65_535]));
    peer.received();
    // The connection window is used up, so no stream is sent and removed from the list.
    for turn in 1..2000 {
        let stream = peer.open(turn * 2 + 1);
        peer.connection.headers(stream, &block_of(&[(":status", "200")]), false);
        peer.connection.data(stream, &[], Bytes::from_static(b"waits"));
        peer.connection.reset(stream, ErrorCode::CANCEL);
        peer.received();
    }
    assert!(peer.connection.scheduled_slots.len() <= 2);
}
