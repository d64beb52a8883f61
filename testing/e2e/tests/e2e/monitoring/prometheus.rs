//! A Prometheus server that scrapes members and evaluates the shipped alerts.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use pintle_e2e::{RunningCommand, TempDir, free_port, workspace_root};
use serde_json::Value;

use crate::gateway::http::{Connection, HttpRequest};
use crate::timing::TIMEOUT;

/// Returns the path of `prometheus` or `promtool`.
pub(crate) fn program(name: &str) -> PathBuf {
    let path = workspace_root().join("target/clients/prometheus/usr/bin").join(name);
    pintle_testkit::require("Prometheus", path.is_file());
    path
}

/// Returns the path of `alerts.yaml` or `dashboard.json`.
pub(crate) fn shipped(name: &str) -> PathBuf {
    workspace_root().join("packaging/helm/pintle/files").join(name)
}

pub(crate) struct Prometheus {
    address: SocketAddr,
    _process: RunningCommand,
    _directory: TempDir,
}

impl Prometheus {
    /// Starts a server with the settings of the manual, in which times are shortened.
    pub(crate) fn start(settings: &str) -> Self {
        let directory = TempDir::new("prometheus");
        let alerts = "/usr/share/pintle/monitoring/alerts.yaml";
        let settings = settings.replace(alerts, &shipped("alerts.yaml").display().to_string());
        let times = "global: { scrape_interval: 500ms, evaluation_interval: 500ms }\n";
        std::fs::write(directory.join("settings.yml"), format!("{times}{settings}")).unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
        let mut command = Command::new(program("prometheus"));
        command.current_dir(directory.path()).arg(format!("--web.listen-address={address}"));
        command.args(["--config.file=settings.yml", "--storage.tsdb.path=data"]);
        let process = RunningCommand::start(&mut command, "", directory.path()).unwrap();
        let is_ready = || process.stderr().contains("Server is ready").then_some(());
        pintle_e2e::wait_until(TIMEOUT, is_ready).unwrap_or_else(|| panic!("{}", process.stderr()));
        Self { address, _process: process, _directory: directory }
    }

    /// Returns the `data` of a reply of the API.
    pub(crate) fn get(&self, path: &str) -> Value {
        let request = HttpRequest::new(format!("/api/v1/{path}"), "").method("GET");
        let reply = Connection::new(self.address).send(&request);
        assert_eq!(reply.status, 200, "{path}: {}", reply.text());
        reply.json()["data"].take()
    }

    /// Returns the samples of a query, which must be valid.
    pub(crate) fn query(&self, query: &str) -> Vec<Value> {
        let escaped: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        self.get(&format!("query?query={escaped}"))["result"].as_array().unwrap().clone()
    }

    /// Waits until a query has samples.
    pub(crate) fn wait_for_samples(&self, query: &str) {
        let found =
            pintle_e2e::wait_until(TIMEOUT, || (!self.query(query).is_empty()).then_some(()));
        assert!(found.is_some(), "no samples for {query}");
    }

    /// Returns the alerts whose conditions hold, whether or not their `for` has passed.
    pub(crate) fn alerts(&self) -> BTreeSet<String> {
        let alerts = self.get("alerts");
        let alerts = alerts["alerts"].as_array().unwrap().iter();
        alerts.map(|alert| alert["labels"]["alertname"].as_str().unwrap().to_owned()).collect()
    }

    /// Waits until the condition of an alert holds, or until it no longer does.
    pub(crate) fn wait_for_alert(&self, name: &str, is_raised: bool) {
        let is_met = || (self.alerts().contains(name) == is_raised).then_some(());
        assert!(pintle_e2e::wait_until(TIMEOUT, is_met).is_some(), "{name} in {:?}", self.alerts());
    }
}
