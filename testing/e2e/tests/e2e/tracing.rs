//! Spans of calls are equal to those of etcd, and belong to the trace of the client.

use std::collections::BTreeMap;

use pintle_e2e::{Client, GrpcClient, Member, Server, SpanCollector, TempDir};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse, LeaseRevokeRequest, PutRequest, RangeRequest, TxnRequest,
    WatchCancelRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use pintle_proto::opentelemetry::any_value::Value;
use pintle_proto::opentelemetry::{KeyValue, ResourceSpans, Span};
use pintle_proto::{Message, rpc};

use crate::timing::TIMEOUT;

const PARENT: [u8; 8] = [0xb7, 0xad, 0x6b, 0x71, 0x69, 0x20, 0x33, 0x31];

fn traceparent(number: u8) -> String {
    format!("00-{:032x}-b7ad6b7169203331-01", u128::from(number) + (1 << 100))
}

/// A client that makes each call in a trace of its own.
struct Traced<'a> {
    grpc: &'a GrpcClient,
    number: u8,
}

impl Traced<'_> {
    async fn open(&mut self, path: &str) -> pintle_e2e::Call {
        self.number += 1;
        let parent = traceparent(self.number);
        self.grpc.open_with(path, &[("traceparent", &parent)]).await.unwrap()
    }

    /// Returns whether the call succeeded.
    async fn call(&mut self, path: &str, request: &impl Message) -> bool {
        let mut call = self.open(path).await;
        call.send_last(request).unwrap();
        loop {
            match call.next_bytes().await {
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }
}

async fn make_all_calls(grpc: &GrpcClient) {
    let mut traced = Traced { grpc, number: 0 };
    let put = |lease| PutRequest { key: "k".into(), lease, ..PutRequest::default() };
    let range = RangeRequest { key: "k".into(), limit: 7, ..RangeRequest::default() };
    let delete = DeleteRangeRequest { key: "a".into(), range_end: "b".into(), prev_kv: false };
    assert!(traced.call(rpc::PUT.path, &put(0)).await);
    assert!(!traced.call(rpc::PUT.path, &put(99)).await, "no such lease");
    assert!(!traced.call(rpc::PUT.path, &PutRequest::default()).await, "no key");
    assert!(traced.call(rpc::RANGE.path, &range).await);
    assert!(traced.call(rpc::RANGE_STREAM.path, &range).await);
    assert!(traced.call(rpc::DELETE_RANGE.path, &delete).await);
    assert!(traced.call(rpc::TXN.path, &TxnRequest::default()).await);
    let compaction = CompactionRequest { revision: 2, physical: true };
    assert!(traced.call(rpc::COMPACT.path, &compaction).await);
    let grant = LeaseGrantRequest { id: 5, ttl: 100 };
    assert!(traced.call(rpc::LEASE_GRANT.path, &grant).await);
    let mut alive = traced.open(rpc::LEASE_KEEP_ALIVE.path).await;
    alive.send_last(&LeaseKeepAliveRequest { id: 5 }).unwrap();
    alive.next::<LeaseKeepAliveResponse>().await.unwrap().unwrap();
    alive.finish().await.unwrap();
    let revoke = LeaseRevokeRequest { id: 5 };
    assert!(traced.call(rpc::LEASE_REVOKE.path, &revoke).await);
    watch(&mut traced).await;
    // One call with the sampled flag off, and one without a trace: both produce no span.
    let mut silent = grpc
        .open_with(rpc::PUT.path, &[("traceparent", &traceparent(99).replace("-01", "-00"))])
        .await
        .unwrap();
    silent.send_last(&put(0)).unwrap();
    silent.next_bytes().await.unwrap();
    grpc.call(&put(0)).await.unwrap();
}

async fn watch(traced: &mut Traced<'_>) {
    let mut watch = traced.open(rpc::WATCH.path).await;
    let create = WatchCreateRequest { key: "w".into(), prev_kv: true, ..Default::default() };
    let union = RequestUnion::CreateRequest(create);
    watch.send(&WatchRequest { request_union: Some(union) }).unwrap();
    watch.next::<WatchResponse>().await.unwrap().unwrap();
    let union = RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 0 });
    watch.send(&WatchRequest { request_union: Some(union) }).unwrap();
    assert!(watch.next::<WatchResponse>().await.unwrap().unwrap().canceled);
    watch.cancel();
}

fn describe(attribute: &KeyValue) -> (String, String) {
    let value = match attribute.value.as_ref().and_then(|value| value.value.as_ref()) {
        _ if attribute.key == "server.port" => "a port".to_owned(),
        Some(Value::StringValue(text)) => format!("{text:?}"),
        Some(Value::IntValue(number)) => number.to_string(),
        Some(Value::BoolValue(flag)) => flag.to_string(),
        None => "nothing".to_owned(),
    };
    (attribute.key.clone(), value)
}

/// Returns the spans of each trace as text.
fn spans_by_trace(collected: &[ResourceSpans]) -> BTreeMap<Vec<u8>, Vec<String>> {
    let spans = || collected.iter().flat_map(|it| &it.scope_spans).flat_map(|it| &it.spans);
    let parent_of = |span: &Span| match &span.parent_span_id[..] {
        parent if parent == PARENT => "the client".to_owned(),
        parent => spans()
            .find(|other| other.span_id[..] == *parent)
            .map_or_else(|| "no span".to_owned(), |parent| parent.name.clone()),
    };
    let mut spans_by_trace: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for span in spans() {
        let attributes: BTreeMap<_, _> = span.attributes.iter().map(describe).collect();
        let events: Vec<_> = span.events.iter().map(|event| event.name.as_str()).collect();
        assert!(span.end_time_unix_nano > span.start_time_unix_nano && span.span_id.len() == 8);
        spans_by_trace.entry(span.trace_id.to_vec()).or_default().push(format!(
            "{} in {}, kind {}, flags {:x}: {attributes:?}, events {events:?}, status {:?}",
            span.name,
            parent_of(span),
            span.kind,
            span.flags,
            span.status.clone().unwrap_or_default(),
        ));
    }
    spans_by_trace.values_mut().for_each(|spans| spans.sort());
    spans_by_trace
}

#[test]
#[ignore = "needs etcd"]
fn spans_match_etcd_and_join_the_trace_of_the_client() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let [ours, theirs] = [&pintle, &etcd].map(|server| {
        let temp_dir = TempDir::new("tracing");
        let collector = SpanCollector::start().unwrap();
        let flags = [
            "--unsafe-no-fsync",
            "--enable-distributed-tracing",
            &format!("--distributed-tracing-address={}", collector.address()),
            "--distributed-tracing-service-name=some",
            "--distributed-tracing-instance-id=one",
        ];
        let mut member = Member::start(server, temp_dir.path(), &flags).unwrap();
        let client = Client::connect(&member).unwrap();
        client.block_on(make_all_calls);
        // The span of a call ends a little after its answer.
        let enough = || (spans_by_trace(&collector.spans()).len() >= 12).then_some(());
        assert!(pintle_e2e::wait_until(TIMEOUT, enough).is_some(), "{}", member.log_tail());
        member.stop().unwrap();
        let collected = collector.spans();
        let resource: Vec<_> =
            collected[0].resource.as_ref().unwrap().attributes.iter().map(describe).collect();
        assert!(
            resource.contains(&("service.name".to_owned(), "\"some\"".to_owned())),
            "{resource:?}"
        );
        assert!(
            resource.contains(&("service.instance.id".to_owned(), "\"one\"".to_owned())),
            "{resource:?}"
        );
        spans_by_trace(&collected)
    });
    assert_eq!(theirs.len(), 12, "one trace for each call: {theirs:#?}");
    assert_eq!(ours, theirs, "{ours:#?}\n{theirs:#?}");
}

#[test]
fn requests_succeed_without_a_collector() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("tracing");
    let address = format!("--distributed-tracing-address=127.0.0.1:{}", pintle_e2e::free_port());
    let flags = [
        "--unsafe-no-fsync",
        "--enable-distributed-tracing",
        &address,
        "--distributed-tracing-sampling-rate=1000000",
    ];
    let mut member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    let client = Client::connect(&member).unwrap();
    // More spans than the queue of the exporter holds.
    for number in 0..3000 {
        let key = format!("k{number}").into();
        client.call(&PutRequest { key, ..PutRequest::default() }).unwrap();
    }
    let is_logged = || member.log().contains("failed to send spans").then_some(());
    assert!(pintle_e2e::wait_until(TIMEOUT, is_logged).is_some(), "{}", member.log_tail());
    assert_eq!(member.log().matches("failed to send spans").count(), 1);
    member.stop().unwrap();
}
