{{- /*
Learners are pods like the voters, with other labels, placement and options. They share the headless
service, so the certificates of the voters are valid for them too.
*/}}
{{- if include "pintle.learners" . }}
{{- $values := .Values.learners }}
{{- $name := printf "%s-learner" (include "pintle.fullname" .) }}
{{- $set := include (print .Template.BasePath "/statefulset.yaml") . | fromYaml }}
{{- $component := "app.kubernetes.io/component" }}
{{- if .Values.command }}
{{- fail "learners need the command of the chart: remove the value `command`" }}
{{- else if gt (len $name) 52 }}
{{- fail (printf "the name %s is too long for learners: it may have 52 characters" $name) }}
{{- else if not (hasKey $set.spec.selector.matchLabels $component) }}
{{- fail (printf "learners need a StatefulSet that selects the voters by the label %s" $component) }}
{{- end }}
{{- $_ := set $set.metadata "name" $name }}
{{- $_ = unset $set.metadata.annotations "pintle/members" }}
{{- $_ = set $set.spec "replicas" (int (include "pintle.learners" .)) }}
{{- range list $set.metadata.labels $set.spec.selector.matchLabels
  $set.spec.template.metadata.labels }}
{{- $_ = set . $component "learner" }}
{{- end }}
{{- $pod := $set.spec.template.spec }}
{{- range $key := list "affinity" "nodeSelector" "tolerations" "topologySpreadConstraints" }}
{{- $_ = unset $pod $key }}
{{- with index $values $key }}{{ $_ = set $pod $key . }}{{ end }}
{{- end }}
{{- $server := first $pod.containers }}
{{- with $values.resources }}{{ $_ = set $server "resources" . }}{{ end }}
{{- $own := dict "IS_LEARNER" "yes" "ETCD_AUTO_PROMOTE" "false"
  "ETCD_LEARNER_SERVES_CLIENTS" "true" }}
{{- $variables := list }}
{{- range $server.env }}
{{- if not (or (hasKey $own .name) (hasPrefix "ETCD_BACKUP_" .name)) }}
{{- $variables = append $variables . }}
{{- end }}
{{- end }}
{{- range $key, $value := $own }}
{{- $variables = append $variables (dict "name" $key "value" $value) }}
{{- end }}
{{- $_ = set $server "env" $variables }}
{{- /* A learner that is cut off stays in its service, for serializable reads. */}}
{{- if and $server.readinessProbe (not .Values.customReadinessProbe) }}
{{- $_ = set $server.readinessProbe.httpGet "path" "/readyz?exclude=linearizable_read" }}
{{- end }}
{{ toYaml $set }}
---
apiVersion: v1
kind: Service
metadata: {{- include "pintle.metadata" (dict "context" . "name" $name) | nindent 2 }}
spec:
  selector: {{- toYaml $set.spec.selector.matchLabels | nindent 4 }}
  {{- with $values.trafficDistribution }}
  trafficDistribution: {{ . | quote }}
  {{- end }}
  ports:
    - name: {{ .Values.service.clientPortNameOverride | default "client" }}
      port: {{ .Values.service.ports.client }}
      targetPort: client
{{- end }}
