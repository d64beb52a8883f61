{{- if .Values.disasterRecovery.enabled }}
{{- $values := .Values.disasterRecovery.cronjob }}
{{- $claim := include "pintle.snapshotClaim" . }}
{{- $args := list "snapshot" $values.snapshotsDir (toString $values.snapshotHistoryLimit) }}
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "pintle.metadata" (dict "context" . "suffix" "-snapshotter") | nindent 2 }}
spec:
  schedule: {{ $values.schedule | quote }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: {{ $values.historyLimit }}
  jobTemplate:
    spec:
      template: {{- include "pintle.job"
        (dict "context" . "isHook" false "values" $values "args" $args "volume" $claim
        "directory" $values.snapshotsDir) | nindent 8 }}
{{- with .Values.disasterRecovery.pvc }}
{{- if not .existingClaim }}
{{- /* Kubernetes does not allow changes of the modes and the class, and few of the size. */}}
{{- $old := (lookup "v1" "PersistentVolumeClaim" (include "pintle.namespace" $) $claim).spec
  | default dict }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{- include "pintle.metadata"
  (dict "context" $ "name" $claim "annotations" (dict "helm.sh/resource-policy" "keep"))
  | nindent 2 }}
spec:
  accessModes: {{- toYaml ($old.accessModes | default .accessModes) | nindent 4 }}
  resources:
    requests:
      storage: {{ eq .size "8Gi" | ternary (dig "resources" "requests" "storage" .size $old) .size
        | quote }}
  {{- if hasKey $old "storageClassName" }}
  storageClassName: {{ $old.storageClassName | quote }}
  {{- else }}
  {{- include "pintle.storageClass" (list $ .storageClassName) | nindent 2 }}
  {{- end }}
{{- if not $old.volumeName }}
{{- /*
Many storage classes bind a claim only when a pod uses it, and `helm --wait` waits for that. A job
cannot be changed, so its name follows from its pod.
*/}}
{{- $idle := set (omit $values "args") "command" (list "/bin/sh" "-c" "true") }}
{{- $pod := include "pintle.job" (dict "context" $ "isHook" false "values" $idle "volume" $claim
  "directory" $values.snapshotsDir) }}
{{- $name := printf "%s-bind-%s" (include "pintle.fullname" $ | trunc 49) (sha256sum $pod | trunc 8) }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "pintle.metadata" (dict "context" $ "name" $name) | nindent 2 }}
spec:
  template: {{- $pod | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- if .Values.defrag.enabled }}
{{- $values := .Values.defrag.cronjob }}
---
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "pintle.metadata" (dict "context" . "suffix" "-defrag") | nindent 2 }}
spec:
  schedule: {{ $values.schedule | quote }}
  concurrencyPolicy: Forbid
  suspend: {{ $values.suspend }}
  successfulJobsHistoryLimit: {{ $values.successfulJobsHistoryLimit }}
  failedJobsHistoryLimit: {{ $values.failedJobsHistoryLimit }}
  jobTemplate:
    spec:
      template: {{- include "pintle.job"
        (dict "context" . "isHook" false "values" $values "args" (list "defrag")) | nindent 8 }}
{{- end }}
