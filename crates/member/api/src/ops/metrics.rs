//! `/metrics`: all metrics in the text format of Prometheus.

use std::io::{self, Write as _};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING};
use http::{HeaderValue, Response, StatusCode, request};
use prometheus::proto::MetricFamily;
use prometheus::{Encoder as _, IntCounter, IntGauge, Registry, TextEncoder};

use super::go_metrics;
use super::process_metrics::{self, ProcessMetrics};
use crate::http_response::{text_response, typed_response};
use crate::metrics::{register_counters, register_metric};

/// etcd's content type, whatever the client accepts.
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";

/// The page with the metrics of a registry.
pub struct MetricsPage {
    registry: Registry,
    /// Whether it has substitutes for the metrics of Go's runtime.
    go: bool,
    process: ProcessMetrics,
    in_flight: IntGauge,
    succeeded: IntCounter,
    failed: IntCounter,
}

impl MetricsPage {
    /// Adds the metrics of the process and of the page itself to a registry. With `go`, the page
    /// also has the substitutes for those of Go's runtime.
    pub fn new(registry: &Registry, go: bool) -> Self {
        let total = register_counters(
            registry,
            "promhttp_metric_handler_requests_total",
            "Total number of scrapes by HTTP status code.",
            &["code"],
        );
        // etcd shows all three codes from the start; 503 never occurs.
        total.with_label_values(&["503"]);
        let in_flight = IntGauge::new(
            "promhttp_metric_handler_requests_in_flight",
            "Current number of scrapes being served.",
        );
        Self {
            registry: registry.clone(),
            go,
            process: ProcessMetrics::new(registry),
            in_flight: register_metric(registry, in_flight),
            succeeded: total.with_label_values(&["200"]),
            failed: total.with_label_values(&["500"]),
        }
    }

    /// Responds to a request for the page.
    pub fn answer(&self, request: &request::Parts) -> Response<Bytes> {
        self.in_flight.inc();
        process_metrics::refresh(&self.process);
        let encoded = encoded(&self.registry, self.go);
        let wants_gzip = request.headers.get_all(ACCEPT_ENCODING).iter().any(accepts_gzip);
        let answer = encoded.and_then(|body| if wants_gzip { compressed(&body) } else { Ok(body) });
        self.in_flight.dec();
        match answer {
            Ok(body) => {
                self.succeeded.inc();
                let mut response = typed_response(StatusCode::OK, TEXT, body);
                if wants_gzip {
                    let headers = response.headers_mut();
                    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
                }
                response
            }
            Err(failure) => {
                self.failed.inc();
                text_response(StatusCode::INTERNAL_SERVER_ERROR, format!("{failure}\n"))
            }
        }
    }
}

/// Encodes all metrics, sorted by name.
fn encoded(registry: &Registry, go: bool) -> io::Result<Vec<u8>> {
    let families = registry.gather();
    let encode = |families: &[MetricFamily], body: &mut Vec<u8>| {
        TextEncoder::new().encode(families, body).map_err(io::Error::other)
    };
    let mut body = Vec::new();
    if !go {
        encode(&families, &mut body)?;
        return Ok(body);
    }
    let at = |name| families.partition_point(|family| family.name() < name);
    let (version, runtime) = (at("etcd_server_go_version"), at("go_"));
    encode(&families[..version], &mut body)?;
    body.extend_from_slice(go_metrics::server_version().as_bytes());
    encode(&families[version..runtime], &mut body)?;
    body.extend_from_slice(go_metrics::families(&process_metrics::memory()).as_bytes());
    encode(&families[runtime..], &mut body)?;
    Ok(body)
}

fn compressed(body: &[u8]) -> io::Result<Vec<u8>> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
    gzip.write_all(body)?;
    gzip.finish()
}

/// Returns whether an `Accept-Encoding` header contains gzip with a weight above 0.
fn accepts_gzip(header: &HeaderValue) -> bool {
    let codings = header.to_str().unwrap_or_default().split(',');
    codings.map(|coding| coding.split(';').map(str::trim)).any(|mut parts| {
        let named = parts.next().is_some_and(|name| name.eq_ignore_ascii_case("gzip"));
        let refused = parts
            .filter_map(|part| part.strip_prefix("q="))
            .any(|weight| weight.parse::<f32>().is_ok_and(|weight| weight <= 0.0));
        named && !refused
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_is_used_if_the_client_accepts_it() {
        let accepts = |text| accepts_gzip(&HeaderValue::from_static(text));
        assert!(accepts("gzip") && accepts("deflate, GZIP;q=0.5") && accepts("br,gzip"));
        assert!(!accepts("gzip;q=0") && !accepts("gzip; q=0.0, br"));
        assert!(!accepts("") && !accepts("identity") && !accepts("xgzip"));
    }
}
