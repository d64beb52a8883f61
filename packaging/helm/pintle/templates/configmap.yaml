apiVersion: v1
kind: ConfigMap
metadata: {{- include "pintle.metadata" (dict "context" . "suffix" "-scripts") | nindent 2 }}
data:
  cluster.env: |
    ETCD_INITIAL_CLUSTER='{{ include "pintle.initialCluster" . }}'
    ETCD_INITIAL_CLUSTER_STATE='{{ include "pintle.initialClusterState" . }}'
    {{- if eq (int .Values.replicaCount) 1 }}
    NEXT_POD_URL='{{ include "pintle.url"
      (dict "context" . "kind" "client" "pod" (printf "%s-1" (include "pintle.fullname" .))) }}'
    {{- end }}
    {{- if include "pintle.restoresWithGeneratedPassword" . }}
    RESTORES_WITH_GENERATED_PASSWORD=yes
    {{- end }}
    {{- range $name, $value := include "pintle.clientEnv" . | fromYaml }}
    {{ $name }}='{{ $value }}'
    {{- end }}
  {{- $prefixes := dict }}
  {{- range .Values.quotas }}
  {{- if hasKey $prefixes .prefix }}{{ fail (printf "quotas has %q twice" .prefix) }}{{ end }}
  {{- $_ := set $prefixes .prefix true }}
  {{- end }}
  quotas.yaml: |
    {{- .Values.quotas | default list | toYaml | nindent 4 }}
  pod.sh: |
    {{- include "pintle.script" . | nindent 4 }}
