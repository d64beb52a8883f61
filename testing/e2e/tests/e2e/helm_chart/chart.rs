//! Calls of `helm` with the chart.

use std::path::{Path, PathBuf};
use std::process::Command;

use pintle_e2e::{CommandOutput, TempDir};
use serde_json::Value;

/// A chart that prints each document of `in.yaml` as a line of JSON, with readable secrets.
const JSON_TEMPLATE: &str = r#"
{{- range splitList "\n---\n" (.Files.Get "in.yaml") }}
{{- with fromYaml . }}
{{- if eq .kind "Secret" }}
{{- $plain := dict }}
{{- range $name, $text := .data }}{{ $_ := set $plain $name (b64dec $text) }}{{ end }}
{{- $_ := set . "data" $plain }}
{{- end }}
---
{{ toJson . }}
{{- end }}
{{- end }}
"#;

/// The chart, with a directory for the files of `helm`.
pub(super) struct Chart {
    program: PathBuf,
    dir: TempDir,
}

impl Chart {
    pub(super) fn find(name: &str) -> Self {
        let program = std::env::var_os("PINTLE_HELM").map(PathBuf::from);
        let program = program.unwrap_or_else(|| pintle_e2e::in_path("helm"));
        let dir = TempDir::new(name);
        let json = dir.path().join("json");
        std::fs::create_dir_all(json.join("templates")).unwrap();
        let metadata = "{apiVersion: v2, name: json, version: 0.0.0}";
        std::fs::write(json.join("Chart.yaml"), metadata).unwrap();
        std::fs::write(json.join("templates/all.yaml"), JSON_TEMPLATE).unwrap();
        Self { program, dir }
    }

    pub(super) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(super) fn path(&self) -> String {
        pintle_e2e::workspace_root().join("packaging/helm/pintle").display().to_string()
    }

    /// Returns the path of a values file of the tests.
    pub(super) fn values(&self, name: &str) -> String {
        let dir = pintle_e2e::workspace_root().join("testing/e2e/tests/e2e/helm_chart/values");
        dir.join(name).display().to_string()
    }

    pub(super) fn helm(&self, arguments: &[&str]) -> CommandOutput {
        let mut command = Command::new(&self.program);
        command.env_clear().env("HOME", self.dir()).args(arguments);
        pintle_e2e::run(&mut command, "", self.dir()).unwrap()
    }

    /// Renders the release `etcd` in the namespace `default`. Unless the arguments say otherwise,
    /// its members use TLS between them if authentication is on, like those of a new release.
    pub(super) fn template(&self, arguments: &[&str]) -> CommandOutput {
        let is_open = arguments.iter().any(|it| it.contains("auth.rbac.create=false"));
        let peer_tls = format!("--set=auth.peer.secureTransport={}", !is_open);
        let command = ["template", "etcd", &self.path(), "--namespace=default", &peer_tls];
        self.helm(&[&command, arguments].concat())
    }

    /// Returns the rendered objects. The data of secrets is decoded.
    pub(super) fn render(&self, arguments: &[&str]) -> Vec<Value> {
        let rendered = self.template(arguments);
        assert_eq!(rendered.code, 0, "{arguments:?}: {}", rendered.stderr);
        let json = self.dir().join("json");
        std::fs::write(json.join("in.yaml"), &rendered.stdout).unwrap();
        let output = self.helm(&["template", "json", &json.display().to_string()]);
        assert_eq!(output.code, 0, "{}", output.stderr);
        let lines = output.stdout.lines().filter(|line| line.starts_with('{'));
        lines.map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Returns the text that `helm install` prints at the end.
    pub(super) fn notes(&self, arguments: &[&str]) -> String {
        let object = r#"
apiVersion: v1
kind: Notes
metadata: { name: notes }
text: {{ include "pintle.notes" . | toJson }}"#;
        let file = self.dir().join("notes.yaml");
        let values = serde_json::json!({ "extraDeploy": [object] });
        std::fs::write(&file, values.to_string()).unwrap();
        let file = format!("--values={}", file.display());
        let objects = self.render(&[arguments, &[&file]].concat());
        super::find(&objects, "Notes", "notes")["text"].as_str().unwrap().to_owned()
    }
}
