//! The metrics of the build, of the options and of the certificates.

use std::time::{SystemTime, UNIX_EPOCH};

use pintle_config::MemberConfig;
use pintle_net::{CertificateFiles, Validity};
use pintle_node::AutoCompaction;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{GaugeVec, IntGauge, Opts, Registry};

use crate::version;

/// Adds these metrics to the registry of a member.
pub(crate) fn register(registry: &Registry, config: &MemberConfig) {
    let build = Opts::new("pintle_build_info", "Always 1, with the version and commit of pintle.")
        .const_label("version", version::PINTLE)
        .const_label("commit", version::GIT_SHA);
    pintle_api::register_metric(registry, IntGauge::with_opts(build)).set(1);
    pintle_api::register_metric(registry, CertificateMetrics::new(config.tls.files()));
    let (unit, retention) = match config.compaction.auto {
        AutoCompaction::Off => ("seconds", 0),
        AutoCompaction::Periodic(period) => ("seconds", period.as_secs().max(1).cast_signed()),
        AutoCompaction::Revision(revisions) => ("revisions", revisions),
    };
    let help = "The history that automatic compaction keeps, or 0 if that is off.";
    let options = Opts::new("pintle_auto_compaction_retention", help).const_label("unit", unit);
    pintle_api::register_metric(registry, IntGauge::with_opts(options)).set(retention);
}

/// Looks at the certificate files at each scrape.
#[derive(Clone)]
struct CertificateMetrics {
    files: CertificateFiles,
    /// Only describes the metric. Each scrape has its own samples.
    outdated: GaugeVec,
    not_before: GaugeVec,
    not_after: GaugeVec,
}

impl CertificateMetrics {
    fn new(files: &CertificateFiles) -> prometheus::Result<Self> {
        let gauges = |name, help| GaugeVec::new(Opts::new(name, help), &["file"]);
        Ok(Self {
            files: files.clone(),
            outdated: outdated_gauges(),
            not_before: gauges(
                "pintle_tls_certificate_not_before_seconds",
                "The Unix time from which the certificate in a file is valid.",
            )?,
            not_after: gauges(
                "pintle_tls_certificate_not_after_seconds",
                "The Unix time at which the certificate in a file expires.",
            )?,
        })
    }
}

impl Collector for CertificateMetrics {
    fn desc(&self) -> Vec<&Desc> {
        [self.not_before.desc(), self.not_after.desc(), self.outdated.desc()].concat()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let seconds = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default();
        self.files.reload();
        for Validity { file, not_before, not_after } in self.files.validities() {
            let labels = [file.display().to_string()];
            self.not_before.with_label_values(&labels).set(seconds(not_before).as_secs_f64());
            self.not_after.with_label_values(&labels).set(seconds(not_after).as_secs_f64());
        }
        let outdated = outdated_gauges();
        for (file, reason) in self.files.outdated() {
            outdated
                .with_label_values(&[file.display().to_string().as_str(), reason.label()])
                .set(1.0);
        }
        [self.not_before.collect(), self.not_after.collect(), outdated.collect()].concat()
    }
}

fn outdated_gauges() -> GaugeVec {
    let help = "1 for each TLS file whose content is not the one in use.";
    let gauges = GaugeVec::new(Opts::new("pintle_tls_file_outdated", help), &["file", "reason"]);
    gauges.expect("the names are valid")
}
