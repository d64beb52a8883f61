{{- $service := .Values.service }}
apiVersion: v1
kind: Service
metadata: {{- include "pintle.metadata"
  (dict "context" . "name" (include "pintle.headless" .) "labels" (dict "service" "headless")
  "annotations" $service.headless.annotations) | nindent 2 }}
spec:
  type: ClusterIP
  clusterIP: None
  # Members have to find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- include "pintle.podSelector" . | nindent 4 }}
  ports:
    {{- range $name := list "client" "peer" "metrics" }}
    - name: {{ $name }}
      port: {{ index $.Values.containerPorts $name }}
      targetPort: {{ $name }}
    {{- end }}
{{- if $service.enabled }}
---
apiVersion: v1
kind: Service
metadata: {{- include "pintle.metadata" (dict "context" . "annotations" $service.annotations)
  | nindent 2 }}
spec:
  type: {{ $service.type }}
  {{- range $name := list "clusterIP" "externalIPs" "sessionAffinity" "sessionAffinityConfig" }}
  {{- with index $service $name }}
  {{ $name }}: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- if ne $service.type "ClusterIP" }}
  externalTrafficPolicy: {{ $service.externalTrafficPolicy }}
  {{- end }}
  {{- if eq $service.type "LoadBalancer" }}
  {{- range $name := list "loadBalancerIP" "loadBalancerClass" "loadBalancerSourceRanges" }}
  {{- with index $service $name }}
  {{ $name }}: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- end }}
  {{- $voters := empty (include "pintle.learners" .) | ternary "podSelector" "selector" }}
  selector: {{- include (print "pintle." $voters) . | nindent 4 }}
  ports:
    {{- /* The port for metrics has no TLS, so it leaves the cluster only on request. */}}
    {{- $hasMetrics := and .Values.metrics.enabled (or .Values.metrics.useSeparateEndpoint
      $service.nodePorts.metrics (and (eq $service.type "ClusterIP") (not $service.externalIPs))) }}
    {{- range $name := empty $hasMetrics | ternary (list "client") (list "client" "metrics") }}
    - name: {{ index $service (printf "%sPortNameOverride" $name) | default $name }}
      port: {{ index $service.ports $name }}
      targetPort: {{ $name }}
      {{- with and (ne $service.type "ClusterIP") (index $service.nodePorts $name) }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
    {{- with $service.extraPorts }}
    {{- include "pintle.render" (list $ .) | nindent 4 }}
    {{- end }}
{{- end }}
