//! The command `get --stream`.

use std::io::Read as _;
use std::process::{Command, Stdio};

use pintle_e2e::{Client, Member, Server, TempDir};
use pintle_proto::etcdserverpb::PutRequest;

use crate::timing::ETCDCTL_TIMEOUTS;

#[test]
fn keys_are_printed_as_they_arrive_and_a_broken_stream_is_an_error() {
    let (server, dir) = (Server::pintle(), TempDir::new("streamed-lists"));
    let mut member = Member::start(&server, dir.path(), &["--unsafe-no-fsync"]).unwrap();
    let client = Client::connect(&member).unwrap();
    // 16 MiB is far more than a part, the HTTP/2 window and the pipe hold together.
    for number in 0..256 {
        let (key, value) = (format!("a/{number:03}").into(), vec![b'v'; 64 << 10].into());
        client.call(&PutRequest { key, value, ..PutRequest::default() }).unwrap();
    }
    let mut get = Command::new(&server.path);
    get.env_clear().args(["ctl", "--endpoints", &member.endpoint()]).args(ETCDCTL_TIMEOUTS);
    get.args(["get", "--prefix", "a/", "--stream"]);
    let mut get = get.stdout(Stdio::piped()).spawn().unwrap();

    let mut first_key = [0; 5];
    get.stdout.as_mut().unwrap().read_exact(&mut first_key).unwrap();
    assert_eq!(&first_key, b"a/000");
    member.kill().unwrap();
    let rest = get.wait_with_output().unwrap();
    assert_eq!(rest.status.code(), Some(1));
    assert!(!String::from_utf8_lossy(&rest.stdout).contains("a/255"));
}
