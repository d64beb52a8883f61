//! Floods of cheap requests. The server may end the connection or stop reading it; other clients
//! are served, and its memory stays bounded.

use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use pintle_e2e::{GrpcClient, Member, Server, TempDir};
use pintle_proto::etcdserverpb::PutRequest;
use tokio::time::timeout;

use super::raw_http2::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, HEADERS, PING, PREFACE, PRIORITY, RST_STREAM,
    RawConnection, SETTINGS, VALID_HEADERS, WINDOW_UPDATE, frame, header_block, watch_frames,
};
use crate::comparison::with_timeout;

/// Largest growth of a member's memory during a flood, and the duration of a flood. Two streams
/// with full windows (of 1 MiB) of the smallest messages cost 35 to 41 MiB, however long it lasts.
const GROWTH_KIB: u64 = 64 * 1024;
const FLOOD: Duration = Duration::from_millis(700);

/// Floods pintle from two connections while another client puts. Asserts that its memory stays
/// bounded.
fn flood(
    what: &'static str,
    first_frames: &[Bytes],
    batch: impl Fn(u32) -> Bytes + Copy + Send + Sync + 'static,
) {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("flood");
    let flags = ["--heartbeat-interval=10", "--election-timeout=100", "--unsafe-no-fsync"];
    let mut member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build().expect("a runtime starts");
    runtime.block_on(async {
        let grpc = GrpcClient::connect(member.address()).await.unwrap();
        for _ in 0..200 {
            put(&grpc).await;
        }
        let before = peak_memory_kib(&member);
        let mut flood_tasks = Vec::new();
        for _ in 0..2 {
            let mut connection = RawConnection::connect_to(member.address()).await;
            for frame in first_frames {
                connection.send(frame).await;
            }
            flood_tasks.push(tokio::spawn(async move {
                let mut batches = 0;
                let all = async {
                    while connection.send(&batch(batches)).await {
                        batches += 1;
                    }
                };
                // Ends when the server closes the connection, or at the time limit if it stops
                // reading.
                let ended = timeout(FLOOD, all).await.is_ok();
                (batches, ended, connection)
            }));
        }
        let mut puts = 0;
        while !flood_tasks.iter().all(tokio::task::JoinHandle::is_finished) {
            put(&grpc).await;
            puts += 1;
        }
        for flood in flood_tasks {
            let (batches, ended, _connection) = with_timeout(what, flood).await.unwrap();
            eprintln!(
                "{what}: {batches} batches, connection closed: {ended}, {puts} puts meanwhile"
            );
        }
        put(&grpc).await;
        let growth = peak_memory_kib(&member).saturating_sub(before);
        eprintln!("{what}: memory grew by {growth} KiB");
        assert!(growth < GROWTH_KIB, "{what}: the member's memory grew by {growth} KiB");
    });
    assert!(member.is_running(), "{}", member.log_tail());
    assert!(!member.log().contains("panicked at"), "{}", member.log_tail());
}

async fn put(grpc: &GrpcClient) {
    let request = PutRequest { key: "others".into(), ..PutRequest::default() };
    with_timeout("a put beside a flood", grpc.call(&request)).await.unwrap();
}

/// Returns the peak resident memory of a member.
fn peak_memory_kib(member: &Member) -> u64 {
    let pid = member.pid().expect("the member is running");
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok())
        .expect("the status has the peak memory")
}

/// Repeats frames, so that each write is large.
fn repeated(count: usize, frames: &[Bytes]) -> Bytes {
    let mut batch = BytesMut::new();
    for _ in 0..count {
        for frame in frames {
            batch.put_slice(frame);
        }
    }
    batch.freeze()
}

fn open_stream(stream: u32) -> Bytes {
    frame(HEADERS, END_HEADERS, stream, &header_block(&VALID_HEADERS))
}

#[test]
fn a_member_withstands_a_flood_of_resets() {
    flood("resets", &[], |batch| {
        let mut frames = BytesMut::new();
        for stream in 0..50 {
            let stream = 1 + 2 * (50 * batch + stream);
            frames.put_slice(&open_stream(stream));
            frames.put_slice(&frame(RST_STREAM, 0, stream, &[0, 0, 0, 8]));
        }
        frames.freeze()
    });
}

#[test]
fn a_member_withstands_a_flood_of_canceled_calls() {
    flood("calls", &[], |batch| {
        let mut frames = BytesMut::new();
        for stream in 0..50 {
            let stream = 1 + 2 * (50 * batch + stream);
            let message = [0, 0, 0, 0, 3, 0x0a, 1, b'a'];
            frames.put_slice(&open_stream(stream));
            frames.put_slice(&frame(DATA, END_STREAM, stream, &message));
            frames.put_slice(&frame(RST_STREAM, 0, stream, &[0, 0, 0, 8]));
        }
        frames.freeze()
    });
}

#[test]
fn a_member_withstands_a_flood_of_open_streams() {
    flood("streams", &[], |batch| {
        let mut frames = BytesMut::new();
        if batch < 20 {
            for stream in 0..50 {
                frames.put_slice(&open_stream(1 + 2 * (50 * batch + stream)));
            }
        }
        frames.put_slice(&frame(0x77, 0, 0, &[]));
        frames.freeze()
    });
}

#[test]
fn a_member_withstands_a_flood_of_pings() {
    flood("pings", &[], |_| repeated(500, &[frame(PING, 0, 0, &[7; 8])]));
}

#[test]
fn a_member_withstands_a_flood_of_settings() {
    flood("settings", &[], |_| repeated(500, &[frame(SETTINGS, 0, 0, &[0, 1, 0, 0, 16, 0])]));
}

#[test]
fn a_member_withstands_a_flood_of_empty_frames() {
    flood("empty data", &[open_stream(1)], |_| repeated(500, &[frame(DATA, 0, 1, b"")]));
    flood("unknown frames", &[], |_| repeated(500, &[frame(0x77, 0, 0, b"")]));
    flood("priorities", &[], |_| repeated(500, &[frame(PRIORITY, 0, 9, &[0, 0, 0, 1, 9])]));
    flood("windows", &[open_stream(1)], |_| {
        repeated(500, &[frame(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 1])])
    });
}

#[test]
fn a_member_withstands_a_flood_of_headers() {
    let headers = frame(HEADERS, 0, 1, &header_block(&VALID_HEADERS));
    flood("continuations", &[headers], |_| {
        frame(CONTINUATION, 0, 1, &[0, 1, b'a', 1, b'b'].repeat(3000))
    });
    let headers = frame(HEADERS, 0, 1, &header_block(&VALID_HEADERS));
    flood("empty continuations", &[headers], |_| repeated(500, &[frame(CONTINUATION, 0, 1, &[])]));
    // A name and value of 4 KB are added to the HPACK table once; then each byte refers to both.
    flood("references", &[], |batch| {
        let mut fields = header_block(&VALID_HEADERS);
        fields.extend([0x40, 1, b'x', 127, 0xa1, 0x1e]);
        fields.extend([b'v'; 4000]);
        fields.extend([0xbe; 10_000]);
        frame(HEADERS, END_HEADERS | END_STREAM, 1 + 2 * batch, &fields)
    });
}

#[test]
fn a_member_withstands_a_flood_of_unread_watchers() {
    let [headers, create] = watch_frames();
    let create: &'static [Bytes] = vec![create].leak();
    flood("watchers", &[headers], |_| repeated(20, create));
}

#[test]
fn unfinished_prefaces_use_little_memory() {
    // Connections that send only a part of the preface, and stay open.
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("prefaces");
    let member = Member::start(&pintle, temp_dir.path(), &["--unsafe-no-fsync"]).unwrap();
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build().expect("a runtime starts");
    runtime.block_on(async {
        let before = peak_memory_kib(&member);
        let mut connections = Vec::new();
        for number in 0..300 {
            let mut connection = RawConnection::connect_without_preface_to(member.address()).await;
            connection.send(&PREFACE[..number % PREFACE.len()]).await;
            connections.push(connection);
        }
        let grpc = GrpcClient::connect(member.address()).await.unwrap();
        put(&grpc).await;
        let growth = peak_memory_kib(&member).saturating_sub(before);
        assert!(growth < GROWTH_KIB, "the member's memory grew by {growth} KiB");
    });
}
