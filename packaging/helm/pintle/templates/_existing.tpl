{{/*
The objects that the release has in Kubernetes. `helm template`, and so Argo CD, cannot see them:
there the chart must be safe without these.
*/}}

{{/*
Sets $.existing, once:
  isKnown      whether Helm has access to Kubernetes
  statefulSet  the StatefulSet of the members, or an empty map
  pod          the spec of its pods, or of a pod that has outlived it, or an empty map
  variables    the variables of the member in `pod`, by name
  selector     the labels by which it selects its pods, or an empty map
  otherName    the name of another StatefulSet of this release with members, or nothing
*/}}
{{- define "pintle.readExisting" -}}
{{- if not (hasKey . "existing") -}}
{{- $namespace := include "pintle.namespace" . -}}
{{- $name := include "pintle.fullname" . -}}
{{- $all := lookup "apps/v1" "StatefulSet" $namespace "" -}}
{{- $found := dict "isKnown" (not (empty $all)) "statefulSet" dict "pod" dict "variables" dict "selector" dict "otherName" "" -}}
{{- range $set := get $all "items" | default list -}}
{{- $variables := include "pintle.variablesOf" $set.spec.template.spec | fromJson -}}
{{- if eq $set.metadata.name $name -}}
{{- $_ := set $found "statefulSet" $set -}}
{{- $_ := set $found "pod" $set.spec.template.spec -}}
{{- $_ := set $found "selector" ($set.spec.selector.matchLabels | default dict) -}}
{{- else if and $variables.ETCD_DATA_DIR (eq (dig "annotations" "meta.helm.sh/release-name" "" $set.metadata) $.Release.Name) -}}
{{- $_ := set $found "otherName" $set.metadata.name -}}
{{- end -}}
{{- end -}}
{{- if not $found.statefulSet -}}
{{- /* Pods stay after `kubectl delete statefulset --cascade=orphan`. */ -}}
{{- $labels := dig "metadata" "labels" dict (lookup "v1" "Pod" $namespace (printf "%s-0" $name)) -}}
{{- $_ := set $found "selector" (pick $labels "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component") -}}
{{- with include "pintle.findOfMembers" (list . "Pod" "") | fromJson }}{{ $_ := set $found "pod" .spec }}{{ end -}}
{{- end -}}
{{- $_ := set $found "variables" (include "pintle.variablesOf" $found.pod | fromJson) -}}
{{- $_ := set . "existing" $found -}}
{{- end -}}
{{- end -}}

{{/* The variables of the member in the spec of a pod, as JSON. */}}
{{- define "pintle.variablesOf" -}}
{{- $variables := dict -}}
{{- range .containers -}}
{{- if eq .name "etcd" }}{{ range .env }}{{ $_ := set $variables .name (.value | default "") }}{{ end }}{{ end -}}
{{- end -}}
{{- toJson $variables -}}
{{- end -}}

{{/*
An object of any voter or learner that is not being deleted, as JSON, or an empty map: (list $ KIND PREFIX).
Its name is the prefix and the name of the pod.
*/}}
{{- define "pintle.findOfMembers" -}}
{{- $context := first . -}}
{{- $pattern := printf "^%s%s(-learner)?-[0-9]+$" (last .) (include "pintle.fullname" $context | regexQuoteMeta) -}}
{{- $found := dict -}}
{{- range get (lookup "v1" (index . 1) (include "pintle.namespace" $context) "") "items" | default list -}}
{{- if and (regexMatch $pattern .metadata.name) (not .metadata.deletionTimestamp) }}{{ $found = . }}{{ end -}}
{{- end -}}
{{- toJson $found -}}
{{- end -}}

{{/*
The number of members that the volumes know of, or 0 if this is not known. Without pods, it is in an
annotation of the StatefulSet. Without that, each claim counts.
*/}}
{{- define "pintle.existingMembers" -}}
{{- include "pintle.readExisting" . -}}
{{- $set := .existing.statefulSet -}}
{{- $count := int (dig "spec" "replicas" 0 $set) | default (int (dig "metadata" "annotations" "pintle/members" 0 $set)) -}}
{{- if not $count -}}
{{- range $at := until 9 -}}
{{- $claim := printf "data-%s-%d" (include "pintle.fullname" $) $at -}}
{{- if and (eq $at $count) (lookup "v1" "PersistentVolumeClaim" (include "pintle.namespace" $) $claim) -}}
{{- $count = int (add1 $at) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $count -}}
{{- end -}}

{{/*
The field of a secret with generated content. Without access to Kubernetes, each rendering generates
other content, which must not replace the one in use.
*/}}
{{- define "pintle.immutableIfUnknown" -}}
{{- include "pintle.readExisting" . -}}
{{- if not .existing.isKnown }}
immutable: true
{{- end -}}
{{- end -}}

{{/*
Not empty if the pods must check a generated password against restored data. That ends with the first
upgrade that finds a ready pod, because an upgrade must not stop a cluster that is in use.
*/}}
{{- define "pintle.restoresWithGeneratedPassword" -}}
{{- include "pintle.readExisting" . -}}
{{- $restores := or .Values.startFromSnapshot.enabled (include "pintle.backup" . | fromYaml).initialUrl -}}
{{- if and $restores (not (or .Values.auth.rbac.rootPassword .Values.auth.rbac.existingSecret)) -}}
{{- $scripts := lookup "v1" "ConfigMap" (include "pintle.namespace" .) (printf "%s-scripts" (include "pintle.fullname" .)) -}}
{{- $wasSet := contains "RESTORES_WITH_GENERATED_PASSWORD" (dig "data" "cluster.env" "" $scripts) -}}
{{- $isReady := dig "status" "readyReplicas" 0 .existing.statefulSet -}}
{{- if or .Release.IsInstall (and $wasSet (not $isReady)) }}yes{{ end -}}
{{- end -}}
{{- end -}}
