//! Exports trace spans to a collector (OTLP over gRPC without TLS, as in etcd). A thread takes them
//! from a bounded queue and sends them in batches.
//!
//! A batch that does not reach the collector is retried for a minute; one that the collector
//! rejects is dropped. When the queue is full, new spans are dropped. The log reports when this
//! starts and how many spans were dropped.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use pintle_api::{Services, Tracer};
use pintle_client::ClusterClient;
use pintle_config::{MemberConfig, TracingConfig};
use pintle_proto::opentelemetry::any_value::Value;
use pintle_proto::opentelemetry::span::SpanKind;
use pintle_proto::opentelemetry::{
    AnyValue, ExportTraceServiceRequest, InstrumentationScope, KeyValue, Resource, ResourceSpans,
    ScopeSpans, Span,
};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Largest number of spans in a batch.
const BATCH_SPANS: usize = 512;
/// Longest time that a span waits for its batch to fill.
const BATCH_DELAY: Duration = Duration::from_secs(1);
/// Timeout for connecting to the collector, and for its response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between attempts to send a batch.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Time after which a batch is dropped.
const BATCH_RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest time to send the remaining spans when the member stops.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// The export thread. Dropping it sends the remaining spans within [`SHUTDOWN_TIMEOUT`] and stops
/// it.
#[derive(Debug)]
pub(crate) struct SpanExporter {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for SpanExporter {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // A panic of the thread loses only spans.
            let _ = thread.join();
        }
    }
}

/// Starts the export if distributed tracing is enabled. Fails if the collector's address is
/// invalid.
pub(crate) fn start(
    config: &MemberConfig,
    services: &Services,
) -> anyhow::Result<Option<SpanExporter>> {
    let Some(tracing) = &config.tracing else { return Ok(None) };
    let client = collector_client(&tracing.address)?;
    let (tracer, spans) = Tracer::open(tracing.sampling_rate);
    services.trace(Arc::clone(&tracer));
    let export_loop = ExportLoop {
        spans,
        tracer,
        client,
        resource: resource(tracing),
        batch: Vec::new(),
        lost: 0,
        is_failing: false,
    };
    let (stop, stopped) = oneshot::channel();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let thread =
        pintle_env::spawn_thread("spans", move || runtime.block_on(export_loop.run(stopped)))?;
    tracing::info!("distributed tracing setup enabled");
    Ok(Some(SpanExporter { stop: Some(stop), thread: Some(thread) }))
}

fn collector_client(address: &str) -> anyhow::Result<ClusterClient> {
    let options = pintle_client::Options {
        endpoints: vec![address.to_owned()],
        dial_timeout: REQUEST_TIMEOUT,
        request_timeout: REQUEST_TIMEOUT,
        keepalive_time: Duration::ZERO,
        keepalive_timeout: Duration::ZERO,
        user: None,
        tls: pintle_client::DialOptions {
            proxies: pintle_net::Proxies::for_grpc(),
            ..pintle_client::DialOptions::default()
        },
    };
    ClusterClient::pick_first(options).with_context(|| format!("collector of spans {address:?}"))
}

/// Returns the attributes that identify this member.
fn resource(tracing: &TracingConfig) -> Resource {
    let attribute = |key: &str, value: &str| KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(Value::StringValue(value.to_owned())) }),
    };
    let mut attributes = vec![attribute("service.name", &tracing.service_name)];
    if !tracing.instance_id.is_empty() {
        attributes.push(attribute("service.instance.id", &tracing.instance_id));
    }
    Resource { attributes }
}

struct ExportLoop {
    spans: mpsc::Receiver<Span>,
    tracer: Arc<Tracer>,
    client: ClusterClient,
    resource: Resource,
    batch: Vec<Span>,
    /// Dropped spans since the last log line about them.
    lost: u64,
    is_failing: bool,
}

impl ExportLoop {
    async fn run(mut self, mut stopped: oneshot::Receiver<()>) {
        while self.export_batch(&mut stopped).await {}
        let _ = timeout(SHUTDOWN_TIMEOUT, self.export_rest()).await;
    }

    /// Sends one batch. Returns whether to continue. When the member stops, a request in progress
    /// is not cancelled at once, because the spans that have arrived would be sent a second time.
    async fn export_batch(&mut self, stopped: &mut oneshot::Receiver<()>) -> bool {
        tokio::select! {
            biased;
            _ = &mut *stopped => return false,
            () = self.collect_batch() => {}
        }
        let deadline = Instant::now() + BATCH_RETRY_TIMEOUT;
        loop {
            let is_done = tokio::select! {
                biased;
                is_done = self.try_export() => is_done,
                () = stopped_and_timed_out(stopped) => return false,
            };
            if is_done {
                return true;
            }
            if Instant::now() >= deadline {
                self.drop_batch();
                return true;
            }
            tokio::select! {
                biased;
                _ = &mut *stopped => return false,
                () = sleep(RETRY_INTERVAL) => {}
            }
        }
    }

    /// Waits until the batch is full or its first span has waited for [`BATCH_DELAY`].
    async fn collect_batch(&mut self) {
        if self.batch.is_empty()
            && let Some(span) = self.spans.recv().await
        {
            self.batch.push(span);
        }
        let due = Instant::now() + BATCH_DELAY;
        while self.batch.len() < BATCH_SPANS {
            tokio::select! {
                biased;
                Some(span) = self.spans.recv() => self.batch.push(span),
                () = sleep_until(due) => return,
            }
        }
    }

    /// Sends the remaining spans, with a single attempt for each batch.
    async fn export_rest(&mut self) {
        loop {
            while self.batch.len() < BATCH_SPANS
                && let Ok(span) = self.spans.try_recv()
            {
                self.batch.push(span);
            }
            if self.batch.is_empty() || !self.try_export().await {
                return;
            }
        }
    }

    fn drop_batch(&mut self) {
        self.lost += self.batch.len() as u64;
        self.batch.clear();
    }

    /// Returns whether the batch is finished: accepted or rejected by the collector.
    async fn try_export(&mut self) -> bool {
        let request = request(&self.resource, &self.batch);
        let sent = self.client.write(&request).await;
        self.lost += self.tracer.take_dropped();
        match sent {
            Ok(response) => {
                let refused = response.partial_success.map_or(0, |partial| partial.rejected_spans);
                self.lost += u64::try_from(refused).unwrap_or(0);
                self.batch.clear();
                if std::mem::take(&mut self.is_failing) || self.lost > 0 {
                    let lost = std::mem::take(&mut self.lost);
                    tracing::warn!(
                        lost,
                        "spans reach the collector again; some may have been dropped"
                    );
                }
                true
            }
            Err(error) => {
                if !std::mem::replace(&mut self.is_failing, true) {
                    tracing::warn!(error = error.to_string(), "failed to send spans");
                }
                if error.is_permanent() {
                    self.drop_batch();
                }
                self.batch.is_empty()
            }
        }
    }
}

async fn stopped_and_timed_out(stopped: &mut oneshot::Receiver<()>) {
    let _ = stopped.await;
    sleep(SHUTDOWN_TIMEOUT).await;
}

fn request(resource: &Resource, batch: &[Span]) -> ExportTraceServiceRequest {
    let (server_spans, internal_spans): (Vec<_>, Vec<_>) =
        batch.iter().cloned().partition(|span| span.kind() == SpanKind::Server);
    let version = env!("CARGO_PKG_VERSION");
    // Internal spans have the scope name that etcd's have.
    let scopes = [("pintle", version, server_spans), ("go.etcd.io/etcd", "", internal_spans)];
    let scope_spans = scopes
        .into_iter()
        .filter(|(.., spans)| !spans.is_empty())
        .map(|(name, version, spans)| {
            let (name, version) = (name.to_owned(), version.to_owned());
            ScopeSpans { scope: Some(InstrumentationScope { name, version }), spans }
        })
        .collect();
    let resource_spans = vec![ResourceSpans { resource: Some(resource.clone()), scope_spans }];
    ExportTraceServiceRequest { resource_spans }
}
