//! The metrics of a member, in Prometheus' text format.

use std::time::Duration;

use http::Method;
use pintle_client::HttpClient;

/// A histogram with fewer values tells nothing about the slowest percent.
const MIN_COUNT: f64 = 100.0;

/// The samples of `/metrics`.
#[derive(Debug, Clone, Default)]
pub struct Metrics {
    samples: Vec<Sample>,
}

#[derive(Debug, Clone)]
struct Sample {
    name: String,
    /// The text between the braces.
    labels: String,
    value: f64,
}

impl Metrics {
    /// Returns the highest possible age of a serving learner's data, in seconds. It is infinite if
    /// no leader has confirmed the data since the learner's start.
    pub fn data_age(&self) -> Option<f64> {
        self.value("pintle_server_leader_contact_age_seconds")
    }

    /// Returns the metrics of a server, and its clock in seconds since 1970.
    pub async fn read(client: &HttpClient) -> Option<(Metrics, Option<i64>)> {
        let response = client.send(Method::GET, "/metrics", &[]).await.ok()?;
        let text = String::from_utf8_lossy(&response.body);
        let clock = jiff::fmt::rfc2822::parse(&response.date).ok();
        let clock = clock.map(|clock| clock.timestamp().as_second());
        (response.status == 200).then(|| (Metrics::parse(&text), clock))
    }

    /// Parses the samples, and ignores all other lines.
    pub fn parse(text: &str) -> Metrics {
        let samples = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
            let (series, value) = line.rsplit_once(' ')?;
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            let labels = labels.trim_suffix('}');
            let (name, labels) = (name.to_owned(), labels.to_owned());
            Some(Sample { name, labels, value: value.parse().ok()? })
        });
        Metrics { samples: samples.collect() }
    }

    /// Returns the value of a metric without labels.
    pub fn value(&self, name: &str) -> Option<f64> {
        self.values(name).next()
    }

    /// Returns the values of a metric, whatever their labels.
    pub fn values(&self, name: &str) -> impl Iterator<Item = f64> {
        self.samples.iter().filter(move |sample| sample.name == name).map(|sample| sample.value)
    }

    /// Returns the value of a label of a metric.
    pub fn label(&self, name: &str, label: &str) -> Option<&str> {
        label_value(&self.samples.iter().find(|sample| sample.name == name)?.labels, label)
    }

    /// Returns the values of a metric, each with the value of a label.
    pub fn values_by(&self, name: &str, label: &str) -> Vec<(&str, f64)> {
        let samples = self.samples.iter().filter(|sample| sample.name == name);
        samples.filter_map(|it| Some((label_value(&it.labels, label)?, it.value))).collect()
    }

    /// Returns the values of a label, for the samples of a metric in which another label has the
    /// given value.
    pub(crate) fn labels_where(&self, name: &str, label: &str, other: (&str, &str)) -> Vec<&str> {
        let samples = self.samples.iter().filter(|sample| sample.name == name);
        let samples = samples.filter(|it| label_value(&it.labels, other.0) == Some(other.1));
        samples.filter_map(|sample| label_value(&sample.labels, label)).collect()
    }

    /// Returns whether the member has another one in its list.
    pub(crate) fn knows(&self, member_id: u64) -> bool {
        self.has_peer("etcd_network_known_peers", member_id)
    }

    /// Returns whether the member has a connection to another one.
    pub(crate) fn is_connected_to(&self, member_id: u64) -> bool {
        self.has_peer("etcd_network_active_peers", member_id)
    }

    fn has_peer(&self, name: &str, member_id: u64) -> bool {
        let (peers, id) = (self.values_by(name, "Remote"), format!("{member_id:x}"));
        peers.iter().any(|(remote, count)| *remote == id && *count > 0.0)
    }

    /// Returns whether the member runs pintle.
    pub fn is_pintle(&self) -> bool {
        self.samples.iter().any(|sample| sample.name.starts_with("pintle_"))
    }

    /// Returns the version and commit of a member of pintle, as in `pintle 0.1.0 (1a2b3c4d)`.
    pub(crate) fn pintle_build(&self) -> Option<String> {
        let label = |label| self.label("pintle_build_info", label);
        Some(format!("pintle {} ({})", label("version")?, label("commit")?))
    }

    /// Returns the time within which 99% of the operations in a histogram end: the upper limit of
    /// its bucket. `None` if there were too few.
    pub(crate) fn slowest_percent(&self, histogram: &str) -> Option<Duration> {
        let name = format!("{histogram}_bucket");
        let mut buckets: Vec<(f64, f64)> = Vec::new();
        for sample in self.samples.iter().filter(|sample| sample.name == name) {
            let limit: f64 = label_value(&sample.labels, "le")?.parse().ok()?;
            match buckets.iter_mut().find(|(known, _)| known.total_cmp(&limit).is_eq()) {
                Some((_, count)) => *count += sample.value,
                None => buckets.push((limit, sample.value)),
            }
        }
        buckets.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        let (_, total) = *buckets.last().filter(|(_, total)| *total >= MIN_COUNT)?;
        let (limit, _) = buckets.iter().find(|(_, count)| *count >= total * 0.99)?;
        let largest = buckets.iter().rev().find(|(limit, _)| limit.is_finite())?.0;
        Duration::try_from_secs_f64(limit.min(largest)).ok()
    }
}

fn label_value<'a>(labels: &'a str, label: &str) -> Option<&'a str> {
    let values = labels.split(',').filter_map(|pair| pair.split_once('='));
    let (_, value) = values.into_iter().find(|(name, _)| *name == label)?;
    Some(value.trim_matches('"'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_values_labels_and_histograms() {
        let text = "# HELP x a b\n# TYPE x gauge\nx 2.5e+03\n\
                    v{a=\"1\",server_version=\"3.7.1\"} 1\n\
                    h_bucket{le=\"0.001\"} 150\nh_bucket{le=\"0.002\"} 198\n\
                    h_bucket{le=\"0.004\"} 199\nh_bucket{le=\"+Inf\"} 200\nh_count 200\n\
                    slow_bucket{le=\"8.192\"} 0\nslow_bucket{le=\"+Inf\"} 500\n\
                    few_bucket{le=\"1\"} 9\nfew_bucket{le=\"+Inf\"} 9\nbroken\n";
        let metrics = Metrics::parse(text);
        assert_eq!(metrics.value("x"), Some(2500.0));
        assert_eq!(metrics.value("y"), None);
        assert_eq!(metrics.label("v", "server_version"), Some("3.7.1"));
        assert_eq!(metrics.slowest_percent("h"), Some(Duration::from_millis(2)));
        assert_eq!(metrics.slowest_percent("slow"), Some(Duration::from_millis(8192)));
        assert_eq!(metrics.slowest_percent("few"), None);
        assert_eq!(metrics.slowest_percent("none"), None);
        assert!(!metrics.is_pintle());
    }
}
