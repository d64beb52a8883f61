{{/* Names, labels, the image and other short texts. */}}

{{- define "pintle.name" -}}
{{- .Values.nameOverride | default "etcd" | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{- define "pintle.fullname" -}}
{{- $name := include "pintle.name" . -}}
{{- $full := ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) -}}
{{- .Values.fullnameOverride | default $full | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{- define "pintle.headless" -}}
{{- printf "%s-headless" (include "pintle.fullname" .) | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{- define "pintle.namespace" -}}
{{- .Values.namespaceOverride | default .Release.Namespace -}}
{{- end -}}

{{/* Renders a value that may contain templates: (list $ VALUE). */}}
{{- define "pintle.render" -}}
{{- $value := index . 1 -}}
{{- tpl (kindIs "string" $value | ternary $value (toYaml $value)) (index . 0) -}}
{{- end -}}

{{/* Renders values that may contain templates, and merges them: (list $ MAP...). The first one wins. */}}
{{- define "pintle.merge" -}}
{{- $merged := dict -}}
{{- range rest . -}}
{{- if . }}{{ $merged = merge $merged (include "pintle.render" (list (first $) .) | fromYaml) }}{{ end -}}
{{- end -}}
{{- if $merged }}{{ toYaml $merged }}{{ end -}}
{{- end -}}

{{/* Labels of the pods of members. Those by which an existing StatefulSet selects them stay. */}}
{{- define "pintle.labels" -}}
{{- include "pintle.readExisting" . -}}
{{- $own := dict "app.kubernetes.io/name" (include "pintle.name" .) "app.kubernetes.io/instance" .Release.Name
  "app.kubernetes.io/component" "etcd" -}}
{{- merge dict .existing.selector $own | toYaml -}}
{{- end -}}

{{/* Selector of the StatefulSet, which Kubernetes does not allow to change. */}}
{{- define "pintle.selector" -}}
{{- include "pintle.readExisting" . -}}
{{- with .existing.selector }}{{ toYaml . }}{{ else }}{{ include "pintle.labels" $ }}{{ end -}}
{{- end -}}

{{/*
Selector of services and policies. Without access to Kubernetes, the pods may be those of Bitnami's
chart before version 9, which have no label for the component. Learners have another component.
*/}}
{{- define "pintle.podSelector" -}}
{{- $selector := include "pintle.selector" . | fromYaml -}}
{{- and .existing.isKnown (not (include "pintle.learners" .)) | ternary $selector (omit $selector "app.kubernetes.io/component") | toYaml -}}
{{- end -}}

{{/* The number of learners, or nothing if they are off. With --reuse-values, an older release has no defaults. */}}
{{- define "pintle.learners" -}}
{{- with .Values.learners }}{{ if .enabled }}{{ int (dig "replicaCount" 1 .) }}{{ end }}{{ end -}}
{{- end -}}

{{/* Labels of the pods of jobs, which no selector of members matches. */}}
{{- define "pintle.jobLabels" -}}
app.kubernetes.io/name: {{ include "pintle.name" . | trunc 59 }}-job
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: job
{{- end -}}

{{/* Metadata of an object: (dict "context" $ "suffix" "-headless" "annotations" MAP). */}}
{{- define "pintle.metadata" -}}
{{- $ := .context -}}
name: {{ .name | default (printf "%s%s" (include "pintle.fullname" $) (.suffix | default "")) }}
namespace: {{ .namespace | default (include "pintle.namespace" $) }}
labels:
  {{- $own := include "pintle.labels" $ | fromYaml }}
  {{- $_ := set $own "app.kubernetes.io/managed-by" $.Release.Service }}
  {{- $_ := set $own "app.kubernetes.io/version" $.Chart.AppVersion }}
  {{- $_ := set $own "helm.sh/chart" (printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_") }}
  {{- include "pintle.merge" (list $ $own .labels $.Values.commonLabels) | nindent 2 }}
{{- with include "pintle.merge" (list $ .annotations $.Values.commonAnnotations) }}
annotations:
  {{- . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* Whether the image is that of Bitnami, in a values file for its chart. Its name and tag are ignored. */}}
{{- define "pintle.bitnamiImage" -}}
{{- if regexMatch "(^|/)bitnami[a-z]*/" .Values.image.repository }}true{{ end -}}
{{- end -}}

{{/* Whether the tag is one of Bitnami's, such as 3.5.21-debian-12-r5. It is ignored, with the digest. */}}
{{- define "pintle.bitnamiTag" -}}
{{- if regexMatch "^3(\\.[0-9]+)*-(debian|ol|centos|photon|r[0-9])|^3\\.[2-6](\\.[0-9]+)?$" .Values.image.tag }}true{{ end -}}
{{- end -}}

{{- define "pintle.image" -}}
{{- $image := .Values.image -}}
{{- $registry := .Values.global.imageRegistry | default $image.registry -}}
{{- if include "pintle.bitnamiImage" . -}}
{{- $image = dict "repository" "pintle" -}}
{{- if eq $registry "docker.io" }}{{ $registry = "" }}{{ end -}}
{{- else if include "pintle.bitnamiTag" . -}}
{{- $image = pick $image "repository" -}}
{{- end -}}
{{- $name := list $registry $image.repository | compact | join "/" -}}
{{- /* A published chart has the address of its image in an annotation. */ -}}
{{- if has $name (list "pintle" "docker.io/pintle") -}}
{{- $name = index .Chart.Annotations "pintle/image" | default $name -}}
{{- end -}}
{{- $name -}}
{{- with $image.digest }}@{{ . }}{{ else }}:{{ $image.tag | default (printf "%s-shell" .Chart.AppVersion) }}{{ end -}}
{{- end -}}

{{- define "pintle.pullSecrets" -}}
{{- with concat (.Values.global.imagePullSecrets | default list) (.Values.image.pullSecrets | default list) }}
imagePullSecrets:
{{- range uniq . }}
  - name: {{ kindIs "map" . | ternary (get (kindIs "map" . | ternary . dict) "name") . }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "pintle.serviceAccount" -}}
{{- $default := .Values.serviceAccount.create | ternary (include "pintle.fullname" .) "default" -}}
{{- .Values.serviceAccount.name | default $default -}}
{{- end -}}

{{/* A security context without `enabled`, and on OpenShift without users and groups: (list $ MAP). */}}
{{- define "pintle.securityContext" -}}
{{- $context := omit (index . 1) "enabled" -}}
{{- with index . 0 -}}
{{- $adapt := .Values.global.compatibility.openshift.adaptSecurityContext -}}
{{- if or (eq $adapt "force") (and (eq $adapt "auto") (.Capabilities.APIVersions.Has "security.openshift.io/v1")) -}}
{{- $context = omit $context "runAsUser" "runAsGroup" "fsGroup" -}}
{{- end -}}
{{- end -}}
{{- if not $context.seLinuxOptions }}{{ $context = omit $context "seLinuxOptions" }}{{ end -}}
{{- toYaml $context -}}
{{- end -}}

{{/* The source of a volume with a secret: (list POD_SECURITY_CONTEXT "NAME"). With an fsGroup, only that
group can read it. */}}
{{- define "pintle.secretVolume" -}}
{{- $context := index . 0 -}}
secretName: {{ index . 1 }}
{{- if and $context.enabled $context.fsGroup }}
defaultMode: 288 # 0440
{{- end }}
{{- end -}}

{{- define "pintle.resources" -}}
{{- if .Values.resources -}}
{{- toYaml .Values.resources -}}
{{- else if ne .Values.resourcesPreset "none" -}}
{{- $presets := dict "nano" "100m 128Mi" "micro" "250m 256Mi" "small" "500m 512Mi" "medium" "500m 1Gi"
  "large" "1 2Gi" "xlarge" "1 3Gi" "2xlarge" "1 3Gi" -}}
{{- $preset := splitList " " (get $presets .Values.resourcesPreset) -}}
requests: { cpu: {{ index $preset 0 }}, memory: {{ index $preset 1 }} }
{{- else -}}
{}
{{- end -}}
{{- end -}}

{{/* Presets of affinity: (dict "context" $ "type" "soft"). */}}
{{- define "pintle.podAffinity" -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname"
  "labelSelector" (dict "matchLabels" (include "pintle.selector" .context | fromYaml)) -}}
{{- if eq .type "hard" -}}
requiredDuringSchedulingIgnoredDuringExecution:
  - {{- toYaml $term | nindent 4 }}
{{- else if eq .type "soft" -}}
preferredDuringSchedulingIgnoredDuringExecution:
  - weight: 1
    podAffinityTerm: {{- toYaml $term | nindent 6 }}
{{- end -}}
{{- end -}}

{{- define "pintle.affinity" -}}
{{- if .Values.affinity -}}
{{- include "pintle.render" (list . .Values.affinity) -}}
{{- else -}}
{{- with include "pintle.podAffinity" (dict "context" . "type" .Values.podAffinityPreset) }}
podAffinity: {{- . | nindent 2 }}
{{- end }}
{{- with include "pintle.podAffinity" (dict "context" . "type" .Values.podAntiAffinityPreset) }}
podAntiAffinity: {{- . | nindent 2 }}
{{- end }}
{{- with .Values.nodeAffinityPreset }}
{{- $term := dict "matchExpressions" (list (dict "key" .key "operator" "In" "values" .values)) }}
{{- if eq .type "hard" }}
nodeAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    nodeSelectorTerms: {{- list $term | toYaml | nindent 6 }}
{{- else if eq .type "soft" }}
nodeAffinity:
  preferredDuringSchedulingIgnoredDuringExecution: {{- list (dict "weight" 1 "preference" $term) | toYaml | nindent 4 }}
{{- end }}
{{- end }}
{{- end -}}
{{- end -}}

{{/* A probe of the metrics port, which needs no certificate: (list $ "liveness" "/livez"). */}}
{{- define "pintle.probe" -}}
{{- $name := printf "%sProbe" (index . 1) -}}
{{- $values := (index . 0).Values -}}
{{- $probe := index $values $name -}}
{{- $custom := index $values (printf "custom%s" (title $name)) -}}
{{- if $custom }}
          {{ $name }}: {{- include "pintle.render" (list (index . 0) $custom) | nindent 12 }}
{{- else if $probe.enabled }}
          {{ $name }}:
            httpGet: { path: {{ index . 2 | quote }}, port: metrics }
            {{- omit $probe "enabled" | toYaml | nindent 12 }}
{{- end }}
{{- end -}}

{{/* storageClassName, or nothing for the default of Kubernetes: (list $ "CLASS"). */}}
{{- define "pintle.storageClass" -}}
{{- $global := (index . 0).Values.global -}}
{{- $class := $global.storageClass | default (index . 1) | default $global.defaultStorageClass -}}
{{- if eq $class "-" -}}
storageClassName: ""
{{- else if $class -}}
storageClassName: {{ $class }}
{{- end -}}
{{- end -}}

{{/* Name of the claim for scheduled snapshots. */}}
{{- define "pintle.snapshotClaim" -}}
{{- with .Values.disasterRecovery.pvc.existingClaim -}}
{{- include "pintle.render" (list $ .) -}}
{{- else -}}
{{- include "pintle.fullname" . }}-snapshotter
{{- end -}}
{{- end -}}

{{/* Name of the port at which Prometheus reads metrics. Only that for clients can have TLS. */}}
{{- define "pintle.metricsPort" -}}
{{- $isTls := and .Values.auth.client.secureTransport (eq (toString .Values.metrics.podMonitor.scheme) "https") -}}
{{- $isTls | ternary "client" "metrics" -}}
{{- end -}}

{{/*
The user's rules for Prometheus: (list $ RULES). As in Bitnami's chart, they are a template of Helm if
they use its objects. Otherwise, templates such as {{ $labels.pod }} are those of Prometheus.
*/}}
{{- define "pintle.alertRules" -}}
{{- $rules := toYaml (index . 1) -}}
{{- if regexMatch "\\{\\{-?\\s*(`|\"|include\\s|template\\s|\\$?\\.(Release|Values|Chart))" $rules -}}
{{- tpl $rules (index . 0) -}}
{{- else -}}
{{- $rules -}}
{{- end -}}
{{- end -}}
