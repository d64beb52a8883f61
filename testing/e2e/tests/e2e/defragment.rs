//! The size of the db file after a defragmentation.

use pintle_e2e::{Client, Member, Server, TempDir};
use pintle_proto::etcdserverpb::{
    DefragmentRequest, HashKvRequest, HashRequest, PutRequest, StatusRequest,
};

#[test]
fn a_file_of_large_values_ends_within_5_percent_of_the_bytes_in_use() {
    let temp_dir = TempDir::new("defragment");
    let member = Member::start(&Server::pintle(), temp_dir.path(), &["--unsafe-no-fsync"]).unwrap();
    let client = Client::connect(&member).unwrap();
    for number in 0..40_u8 {
        let (key, value) = (number.to_string().into(), vec![number; 100_000].into());
        client.call(&PutRequest { key, value, ..PutRequest::default() }).unwrap();
        // A hash causes a commit, which writes the last leaf again and leaves a gap.
        client.call(&HashRequest {}).unwrap();
    }
    let hash = || client.call(&HashKvRequest { revision: 0 }).unwrap().hash;
    let before = hash();
    client.call(&DefragmentRequest {}).unwrap();
    let status = client.call(&StatusRequest {}).unwrap();
    assert!(status.db_size * 100 <= status.db_size_in_use * 105, "{status:?}");
    assert_eq!(hash(), before);
}
