{{- if .Values.metrics.enabled }}
{{- range $kind := list "PodMonitor" "ServiceMonitor" }}
{{- with index $.Values.metrics (untitle $kind) }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: {{ $kind }}
metadata: {{- include "pintle.metadata"
  (dict "context" $ "namespace" .namespace "labels" .additionalLabels) | nindent 2 }}
spec:
  namespaceSelector:
    matchNames: [{{ include "pintle.namespace" $ }}]
  selector:
    {{- $members := empty (include "pintle.learners" $) | ternary "selector" "podSelector" }}
    matchLabels: {{- include (print "pintle." $members) $ | nindent 6 }}
  {{- if eq $kind "PodMonitor" }}
  podMetricsEndpoints:
  {{- else }}
      service: headless
  endpoints:
  {{- end }}
    - port: {{ include "pintle.metricsPort" $ }}
      {{- if eq (include "pintle.metricsPort" $) "client" }}
      scheme: https
      {{- with $.Values.metrics.podMonitor.tlsConfig }}
      tlsConfig: {{- include "pintle.render" (list $ .) | nindent 8 }}
      {{- end }}
      {{- end }}
      interval: {{ .interval }}
      scrapeTimeout: {{ .scrapeTimeout }}
      {{- with .relabelings }}
      relabelings: {{- include "pintle.render" (list $ .) | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- with .Values.metrics.prometheusRule }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "pintle.metadata"
  (dict "context" $ "namespace" .namespace "labels" .additionalLabels) | nindent 2 }}
spec:
  groups:
    - name: {{ include "pintle.fullname" $ }}
      {{- if .rules }}
      rules: {{- include "pintle.alertRules" (list $ .rules) | nindent 8 }}
      {{- else }}
      {{- $pods := printf `namespace="%s",pod=~"%s-%s[0-9]+"`
        (include "pintle.namespace" $) (include "pintle.fullname" $)
        (empty (include "pintle.learners" $) | ternary "" "(learner-)?") }}
      {{- $manual := "file:///usr/share/doc/pintle/docs" }}
      {{- $file := $.Files.Get "files/alerts.yaml" | replace `job=~".*(etcd|pintle).*"` $pods
        | replace $manual (.manualUrl | default $manual | trimSuffix "/") | fromYaml }}
      {{- /* With fewer members than these, the alerts would always fire. */}}
      {{- $minimums := dict "EtcdAllMembersDown" 1 "EtcdCannotRejoin" 3 }}
      {{- $rules := list }}
      {{- range (first $file.groups).rules }}
      {{- if ge (int $.Values.replicaCount) (get $minimums .alert | default 0) }}
      {{- $rules = append $rules . }}
      {{- end }}
      {{- end }}
      rules: {{- toYaml $rules | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
{{- with .Values.metrics.dashboard }}
{{- if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "pintle.metadata"
  (dict "context" $ "suffix" "-dashboard" "namespace" .namespace
  "labels" (.labels | default (dict "grafana_dashboard" "1"))) | nindent 2 }}
data:
  pintle.json: {{ $.Files.Get "files/dashboard.json" | quote }}
{{- end }}
{{- end }}
{{- end }}
