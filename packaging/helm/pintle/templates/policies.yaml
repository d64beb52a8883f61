{{- $count := int .Values.replicaCount }}
{{- with .Values.pdb }}
{{- /* A budget for a single member would block the drain of its node for ever. */}}
{{- if and .create (or (gt $count 1) .minAvailable .maxUnavailable) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "pintle.metadata" (dict "context" $) | nindent 2 }}
spec:
  {{- if .maxUnavailable }}
  maxUnavailable: {{ .maxUnavailable }}
  {{- else }}
  minAvailable: {{ .minAvailable | default (add (div $count 2) 1) }}
  {{- end }}
  selector:
    matchLabels: {{- include "pintle.selector" $ | nindent 6 }}
{{- end }}
{{- end }}
{{- with .Values.networkPolicy }}
{{- if .enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "pintle.metadata" (dict "context" $) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "pintle.podSelector" $ | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    # Members.
    - from:
        - podSelector:
            matchLabels: {{- include "pintle.podSelector" $ | nindent 14 }}
      ports:
        - port: {{ $.Values.containerPorts.client }}
        - port: {{ $.Values.containerPorts.peer }}
    # Clients, and the jobs of this release.
    - ports:
        - port: {{ $.Values.containerPorts.client }}
      {{- if not .allowExternal }}
      from:
        - podSelector:
            matchLabels:
              {{ include "pintle.fullname" $ }}-client: "true"
        {{- if .ingressNSMatchLabels }}
        - namespaceSelector:
            matchLabels: {{- toYaml .ingressNSMatchLabels | nindent 14 }}
          {{- with .ingressNSPodMatchLabels }}
          podSelector:
            matchLabels: {{- toYaml . | nindent 14 }}
          {{- end }}
        {{- end }}
      {{- end }}
    {{- if and $.Values.metrics.enabled (eq (include "pintle.metricsPort" $) "metrics") }}
    {{- /* Probes come from the pod's node, which needs no rule. */}}
    # Prometheus.
    - ports:
        - port: {{ $.Values.containerPorts.metrics }}
    {{- end }}
    {{- with .extraIngress }}
    {{- include "pintle.render" (list $ .) | nindent 4 }}
    {{- end }}
  egress:
    {{- if .allowExternalEgress }}
    - {}
    {{- else }}
    - ports:
        - { port: 53, protocol: UDP }
        - { port: 53, protocol: TCP }
    - to:
        - podSelector:
            matchLabels: {{- include "pintle.podSelector" $ | nindent 14 }}
      ports:
        - port: {{ $.Values.containerPorts.client }}
        - port: {{ $.Values.containerPorts.peer }}
    {{- end }}
    {{- with .extraEgress }}
    {{- include "pintle.render" (list $ .) | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}
