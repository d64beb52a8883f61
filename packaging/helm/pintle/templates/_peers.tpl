{{/*
TLS between the members. Roles do not apply at the peer port, so a new release with authentication gets
certificates there. The data of a cluster has its peer URLs, so an existing release keeps its scheme.
*/}}

{{/*
The scheme of the peer URLs if auth.peer.secureTransport is not set: "https", "http", "new" for a release
without members, or "unknown". Members with certificates that the chart has not generated give "http",
which pintle.upgradeErrors refuses: their values are missing.
*/}}
{{- define "pintle.existingPeerScheme" -}}
{{- include "pintle.readExisting" . -}}
{{- if not .existing.peerScheme -}}
{{- $scheme := "new" -}}
{{- if not .existing.isKnown -}}
{{- $scheme = "unknown" -}}
{{- else if .existing.pod -}}
{{- $scheme = "http" -}}
{{- range .existing.pod.volumes -}}
{{- $isGenerated := eq (dig "secret" "secretName" "" .) (printf "%s-peer-tls" (include "pintle.fullname" $)) -}}
{{- if and (eq .name "peer-certs") $isGenerated }}{{ $scheme = "https" }}{{ end -}}
{{- end -}}
{{- else if or (eq (toString .Values.initialClusterState) "existing") (include "pintle.findOfMembers" (list . "PersistentVolumeClaim" "data-") | fromJson) -}}
{{- $scheme = include "pintle.recordedPeerScheme" . | default "unknown" -}}
{{- end -}}
{{- $_ := set .existing "peerScheme" $scheme -}}
{{- end -}}
{{- .existing.peerScheme -}}
{{- end -}}

{{/*
The scheme that the secret with the password has recorded, or nothing. That secret survives an
uninstallation, like the volumes. It is up to date only while the chart writes it.
*/}}
{{- define "pintle.recordedPeerScheme" -}}
{{- if and .Values.auth.rbac.create (not .Values.auth.rbac.existingSecret) -}}
{{- $secret := lookup "v1" "Secret" (include "pintle.namespace" .) (include "pintle.passwordSecret" .) -}}
{{- dig "metadata" "annotations" "pintle/peer-scheme" "" $secret -}}
{{- end -}}
{{- end -}}

{{/* Not empty if clients need a password or a certificate. A secret with variables may have a password. */}}
{{- define "pintle.hasAuthentication" -}}
{{- $hasVariable := or .Values.extraEnvVarsSecret (contains "ETCD_ROOT_PASSWORD" (toJson .Values.extraEnvVars)) -}}
{{- with .Values.auth -}}
{{- if or .rbac.create $hasVariable .client.enableAuthentication (and .client.secureTransport .client.caFilename) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* Not empty if one kind of listener has TLS: (dict "context" $ "kind" "peer"). */}}
{{- define "pintle.usesTls" -}}
{{- $given := (index .context.Values.auth .kind).secureTransport -}}
{{- if or (eq .kind "client") (kindIs "bool" $given) -}}
{{- if $given }}true{{ end -}}
{{- else -}}
{{- $existing := include "pintle.existingPeerScheme" .context -}}
{{- if or (eq $existing "https") (and (eq $existing "new") (include "pintle.hasAuthentication" .context)) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* Stops if the scheme is not known, or is not that of the volumes. pintle.upgradeErrors compares it with the pods. */}}
{{- define "pintle.checkPeerScheme" -}}
{{- $existing := include "pintle.existingPeerScheme" . -}}
{{- $scheme := include "pintle.scheme" (dict "context" . "kind" "peer") -}}
{{- $advice := "set auth.peer.secureTransport=true if the peer URLs of the members start with https, and otherwise auth.peer.secureTransport=false. With the wrong value, the members cannot reach each other" -}}
{{- if and (eq $existing "unknown") (not (kindIs "bool" .Values.auth.peer.secureTransport)) -}}
{{- if .existing.isKnown -}}
{{- fail (printf "the members of %s may have data, but nothing records whether they have used TLS between them: %s" (include "pintle.fullname" .) $advice) -}}
{{- end -}}
{{- fail (printf "without access to Kubernetes, as in `helm template`, Argo CD or --dry-run without =server, the chart cannot tell whether this release is new. For a new one, set auth.peer.secureTransport=true. For an existing one, %s" $advice) -}}
{{- else if and (not .existing.pod) (has $existing (list "http" "https")) (ne $existing $scheme) -}}
{{- fail (printf "auth.peer.secureTransport differs from that of the volumes, whose members know each other by %s: leave the value out. If that is not so, run `kubectl -n %s annotate secret %s pintle/peer-scheme-` first" $existing (include "pintle.namespace" .) (include "pintle.passwordSecret" .)) -}}
{{- end -}}
{{- end -}}
