//! The expected lines are those of etcd-dump-logs.

use std::path::Path;
use std::sync::Arc;

use pintle_env::{Access, Disk, SimDisk};
use pintle_proto::Message;
use pintle_proto::etcdserverpb::{
    AuthUserChangePasswordRequest, InternalRaftRequest, LeaseGrantRequest, Metadata, PutRequest,
    Request, RequestHeader,
};
use pintle_proto::raftpb::{ConfChange, ConfChangeType, EntryType, HardState};
use pintle_wal::{EntryRef, Wal};

use super::{DumpLogsOptions, DumpStart, dump_logs, dump_raw_log};

const WAL_DIR: &str = "/data/member/wal";

/// Creates a log with the given data of entries, from index 1 on.
fn create_log(entries: &[(EntryType, Vec<u8>)]) -> SimDisk {
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new("/data/member/snap")).expect("the disk works");
    let metadata = Metadata { node_id: Some(0xab), cluster_id: Some(0xcd) }.encode_to_vec();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let options = pintle_wal::Options { segment_bytes: 64 << 10, ..pintle_wal::Options::default() };
    let wal = Wal::create_with(shared, Path::new(WAL_DIR), &metadata, options);
    let mut wal = wal.expect("the disk works");
    let entries = (1..).zip(entries);
    let entries =
        entries.map(|(index, (kind, data))| EntryRef { kind: *kind, term: 2, index, data });
    let entries: Vec<_> = entries.collect();
    let commit = Some(entries.len() as u64);
    let state = HardState { term: Some(2), vote: Some(0xab), commit };
    let _ = wal.append(&entries, Some(state)).expect("the disk works");
    wal.sync().expect("the disk works");
    disk
}

fn request(request: InternalRaftRequest) -> (EntryType, Vec<u8>) {
    let header = Some(RequestHeader { id: 7, ..RequestHeader::default() });
    (EntryType::EntryNormal, InternalRaftRequest { header, ..request }.encode_to_vec())
}

fn v2_request(method: &str, path: &str, val: &str) -> (EntryType, Vec<u8>) {
    let request = Request {
        id: Some(1),
        method: Some(method.to_owned()),
        path: Some(path.to_owned().into()),
        val: Some(val.to_owned().into()),
        time: Some(1),
        ..pintle_state::empty_v2_request()
    };
    (EntryType::EntryNormal, request.encode_to_vec())
}

fn entries() -> Vec<(EntryType, Vec<u8>)> {
    let change = ConfChange {
        r#type: Some(ConfChangeType::ConfChangeAddLearnerNode.into()),
        node_id: Some(0xab),
        ..ConfChange::default()
    };
    let password = AuthUserChangePasswordRequest {
        name: "a".to_owned(),
        password: "secret".to_owned(),
        ..AuthUserChangePasswordRequest::default()
    };
    let put = PutRequest { key: "k".into(), value: "v".into(), ..PutRequest::default() };
    let grant = LeaseGrantRequest { ttl: 5, id: 9 };
    vec![
        (EntryType::EntryConfChange, change.encode_to_vec()),
        (EntryType::EntryNormal, Vec::new()),
        request(InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() }),
        request(InternalRaftRequest { lease_grant: Some(grant), ..InternalRaftRequest::default() }),
        request(InternalRaftRequest {
            auth_user_change_password: Some(password.into()),
            ..InternalRaftRequest::default()
        }),
        v2_request("", "/path0", ""),
        v2_request("QGET", "/path1", ""),
        v2_request("SYNC", "", ""),
        v2_request("PUT", &"/p".repeat(70), "\"x\""),
        (EntryType::EntryNormal, b"?".to_vec()),
    ]
}

fn dump(disk: &SimDisk, options: DumpLogsOptions) -> String {
    let mut out = Vec::new();
    dump_logs(disk, &options, &mut out).expect("the log is valid");
    String::from_utf8(out).expect("the text is valid UTF-8")
}

fn options() -> DumpLogsOptions {
    DumpLogsOptions {
        data_dir: "/data".into(),
        wal_dir: None,
        start: DumpStart::NewestSnapshot,
        end_index: u64::MAX,
        entry_types: "Normal,ConfigChange".to_owned(),
        stream_decoder: String::new(),
    }
}

#[test]
fn prints_all_kinds_of_entries() {
    let long = "/p".repeat(32);
    let expected = format!(
        "Snapshot:\nempty\nStart dumping log entries from snapshot.\nWAL metadata:\n\
         nodeID=ab clusterID=cd term=2 commitIndex=10 vote=ab\nWAL entries: 10\nlastIndex=10\n\
         term\t     index\ttype\tdata\n   \
         2\t         1\tconf\tmethod=ConfChangeAddLearnerNode id=ab\n   \
         2\t         2\tnorm\t\n   \
         2\t         3\tnorm\theader:<ID:7 > put:<key:\"k\" value:\"v\" > \n   \
         2\t         4\tnorm\theader:<ID:7 > lease_grant:<TTL:5 ID:9 > \n   \
         2\t         5\tnorm\theader:<ID:7 > auth_user_change_password:<name:\"a\" \
         password:\"<value removed>\" > \n   \
         2\t         6\tnorm\tnoop\n   \
         2\t         7\tnorm\tmethod=QGET path=\"/path1\"\n   \
         2\t         8\tnorm\tmethod=SYNC time=\"1970-01-01 00:00:00.000000001 +0000 UTC\"\n   \
         2\t         9\tnorm\tmethod=PUT path=\"{long}\"...\"{long}\" val=\"\\\"x\\\"\"\n   \
         2\t        10\tnorm\t???\n\nEntry types (Normal,ConfigChange) count is : 10\n"
    );
    assert_eq!(dump(&create_log(&entries()), options()), expected);
}

#[test]
fn filters_by_index_and_type() {
    let disk = create_log(&entries());
    let count = |start, end_index, entry_types: &str| {
        let options =
            DumpLogsOptions { start, end_index, entry_types: entry_types.to_owned(), ..options() };
        let text = dump(&disk, options);
        text.trim_end().rsplit(' ').next().expect("there is a last word").to_owned()
    };
    for (start, end, types, expected) in [
        (0, u64::MAX, "Normal", "9"),
        (3, 5, "Normal,ConfigChange", "2"),
        (0, u64::MAX, "IRRPut,IRRLeaseGrant,nosuch", "2"),
        (0, u64::MAX, "Request", "4"),
        (0, u64::MAX, "InternalRaftRequest", "4"),
        (0, u64::MAX, "", "0"),
    ] {
        assert_eq!(count(DumpStart::Index(start), end, types), expected, "{start} {end} {types}");
    }
}

#[test]
fn a_program_decodes_the_data() {
    let entries = [(EntryType::EntryNormal, b"?".to_vec())];
    let stream_decoder = "sed -u s/^/OK|/".to_owned();
    let text = dump(&create_log(&entries), DumpLogsOptions { stream_decoder, ..options() });
    assert!(text.contains("data\tdecoder_status\tdecoded_data\n"), "{text}");
    assert!(text.contains("norm\t???\tOK\t3f\n\nEntry types"), "{text}");
    let failing = DumpLogsOptions { stream_decoder: "true".to_owned(), ..options() };
    let error = dump_logs(&create_log(&entries), &failing, &mut Vec::new());
    assert!(error.expect_err("it answers nothing").to_string().starts_with("exec true: "));
}

#[test]
fn entries_before_a_damage_are_printed() {
    let disk = create_log(&entries());
    let path = Path::new(WAL_DIR).join("0000000000000000-0000000000000000.wal");
    let file = disk.open(&path, Access::ReadWrite).expect("there is a log");
    let mut bytes = vec![0; 4096];
    file.read_exact_at(&mut bytes, 0).expect("the disk works");
    let at = bytes.windows(5).position(|bytes| bytes == b"path1").expect("the path is in the log");
    file.write_all_at(b"x", at as u64).expect("the disk works");
    let mut out = Vec::new();
    let error = dump_logs(&disk, &options(), &mut out).expect_err("the log is damaged").to_string();
    assert!(error.contains("crc mismatch"), "{error}");
    assert!(String::from_utf8_lossy(&out).contains("WAL entries: 6\n"));

    let mut out = Vec::new();
    dump_raw_log(&disk, Path::new(WAL_DIR), 5, &mut out).expect("the disk works");
    let text = String::from_utf8(out).expect("the text is valid UTF-8");
    let start = "CRC: 0\nMetadata: NodeID:171 ClusterID:205\nEntry: Term:2 Index:5 Data:\"\\242";
    assert!(text.starts_with(start), "{text}");
    assert!(text.contains("ErrUnexpectedEOF: The last record might be corrupted"), "{text}");
}
