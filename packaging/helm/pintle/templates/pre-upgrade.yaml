{{- /*
Removes members from the cluster before a scale-down deletes their pods. Afterwards it could be too
late: a cluster that goes from three pods to one has no majority left to remove members.

A rollback runs the hooks of the revision that it returns to, so each revision has this job. Without
pods the first member remains, from which a cluster of any size can grow.
*/}}
{{- if .Values.preUpgradeJob.enabled }}
{{- include "pintle.readExisting" . }}
{{- $count := int .Values.replicaCount }}
{{- $isSmaller := gt (int (dig "spec" "replicas" 0 .existing.statefulSet)) $count }}
{{- $learners := int (include "pintle.learners" .) }}
{{- $existingLearners := lookup "apps/v1" "StatefulSet" (include "pintle.namespace" .)
  (printf "%s-learner" (include "pintle.fullname" .)) }}
{{- $hasFewerLearners := gt (int (dig "spec" "replicas" 0 $existingLearners)) $learners }}
{{- $events := or $isSmaller $hasFewerLearners (not .existing.statefulSet)
  | ternary "pre-upgrade,pre-rollback" "pre-rollback" }}
{{- $hook := dict "helm.sh/hook" $events "helm.sh/hook-delete-policy"
  "before-hook-creation,hook-succeeded" }}
{{- $kept := max 1 $count }}
{{- $nextUrl := include "pintle.url" (dict "context" . "kind" "client" "pod"
  (printf "%s-%d" (include "pintle.fullname" .) $kept)) }}
apiVersion: batch/v1
kind: Job
metadata: {{- include "pintle.metadata"
  (dict "context" . "name" (printf "%s-pre-upgrade" (include "pintle.fullname" . | trunc 51))
  "annotations" (merge $hook .Values.preUpgradeJob.annotations)) | nindent 2 }}
spec:
  backoffLimit: 2
  ttlSecondsAfterFinished: 600
  template: {{- include "pintle.job"
    (dict "context" . "isHook" true "values" .Values.preUpgradeJob "args"
    (list "remove-from" (toString $kept) $nextUrl (toString $learners))) | nindent 4 }}
{{- end }}
