//! Downgrade requests get the same answers, and set the same versions in the files.

use pintle_e2e::{Client, Member, Server, Status, TempDir};
use pintle_proto::etcdserverpb::{DowngradeRequest, DowngradeResponse, PutRequest, StatusRequest};

use crate::comparison::side_by_side;
use crate::timing::TIMEOUT;

const VALIDATE: i32 = 0;
const ENABLE: i32 = 1;
const CANCEL: i32 = 2;

#[test]
#[ignore = "needs etcd"]
fn a_downgrade_is_enabled_and_canceled_like_in_etcd() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let [ours, theirs] = side_by_side([&pintle, &etcd], run_downgrade);
    assert_eq!(ours, theirs);
}

/// Enables and cancels a downgrade. Returns all answers and versions.
fn run_downgrade(server: &Server) -> Vec<String> {
    let temp_dir = TempDir::new("downgrade");
    let flags = ["--unsafe-no-fsync", "--advertise-client-urls=http://127.0.0.1:2379"];
    let mut member = Member::start(server, temp_dir.path(), &flags).unwrap();
    member.wait_for_storage_version().unwrap();
    let mut answers = downgrade_requests(&member);
    wait_for(&member, "3.6.0");
    answers.push(versions(&member));
    answers.push(call_downgrade(&Client::connect(&member).unwrap(), VALIDATE, "3.5"));
    // The downgrade stays enabled after a restart.
    member.stop().unwrap();
    member.restart(server).unwrap();
    answers.push(versions(&member));
    answers.push(call_downgrade(&Client::connect(&member).unwrap(), CANCEL, ""));
    wait_for(&member, "3.7.0");
    answers.push(versions(&member));
    answers
}

fn downgrade_requests(member: &Member) -> Vec<String> {
    let client = Client::connect(member).unwrap();
    client.call(&PutRequest { key: "a".into(), ..Default::default() }).unwrap();
    let steps = [
        (VALIDATE, "3.6"),
        (VALIDATE, "3.6.5"),
        (VALIDATE, "3.7"),
        (VALIDATE, "3.5.0"),
        (VALIDATE, "x"),
        (VALIDATE, ""),
        (7, "3.6"),
        (CANCEL, ""),
        (ENABLE, "4.0"),
        (ENABLE, "3.6"),
        (ENABLE, "3.6"),
        (VALIDATE, "3.6.0"),
    ];
    steps.iter().map(|(action, version)| call_downgrade(&client, *action, version)).collect()
}

fn call_downgrade(client: &Client, action: i32, version: &str) -> String {
    let version = version.to_owned();
    match client.call(&DowngradeRequest { action, version: version.clone() }) {
        Ok(DowngradeResponse { header, version: now }) => {
            let revision = header.unwrap().revision;
            format!("{action} {version:?}: version {now}, revision {revision}")
        }
        Err(Status { code, message }) => format!("{action} {version:?}: {code} {message}"),
    }
}

/// Waits until the cluster and the storage have this version.
fn wait_for(member: &Member, version: &str) {
    let expected = (format!("\"etcdcluster\":\"{version}\""), format!("\"storage\":\"{version}\""));
    let reached = pintle_e2e::wait_until(TIMEOUT, || {
        let (_, body) = member.get("/version").ok()?;
        (body.contains(&expected.0) && body.contains(&expected.1)).then_some(())
    });
    assert!(reached.is_some(), "{} is not at {version}\n{}", member.name(), member.log_tail());
}

fn versions(member: &Member) -> String {
    let status = Client::connect(member).unwrap().call(&StatusRequest {}).unwrap();
    let (_, body) = member.get("/version").unwrap();
    format!("{body} {} {:?}", status.storage_version, status.downgrade_info)
}
