{{/* The text after an installation. */}}
{{- define "pintle.notes" -}}
{{- $fullname := include "pintle.fullname" . }}
{{- $namespace := include "pintle.namespace" . }}
{{ .Values.replicaCount }} member(s) of pintle {{ .Chart.AppVersion }}. Wait until they are ready:

  kubectl -n {{ $namespace }} rollout status statefulset/{{ $fullname }}

Call the cluster from a pod, as root:

  kubectl -n {{ $namespace }} exec {{ $fullname }}-0 -c etcd -- sh /scripts/pod.sh ctl endpoint status
{{- if .Values.service.enabled }}

Address for clients: {{ include "pintle.scheme" (dict "context" . "kind" "client") }}://{{ $fullname }}.{{ $namespace }}.svc.{{ .Values.clusterDomain }}:{{ .Values.service.ports.client }}
{{- end }}
{{- if .Values.auth.rbac.create }}

Password of the user root:

  kubectl -n {{ $namespace }} get secret {{ include "pintle.passwordSecret" . }} -o jsonpath='{.data.{{ include "pintle.passwordKey" . | replace "." "\\." }}}' | base64 -d
{{- else }}

WARNING: authentication is off (auth.rbac.create). Everybody who reaches the cluster can read and write.
{{- end }}
{{- if and (gt (int .Values.replicaCount) 0) (eq (mod (int .Values.replicaCount) 2) 0) }}

An even number of members tolerates no more failures than one member less.
{{- end }}
{{- if and .Values.command .Values.auth.rbac.create }}

WARNING: `command` replaces the script that enables authentication. A pod without data starts only if
your command runs `/opt/bitnami/scripts/etcd/entrypoint.sh /opt/bitnami/scripts/etcd/run.sh`.
{{- end }}
{{- $peerTls := include "pintle.tlsEnv" (dict "context" . "kind" "peer") }}
{{- $checksPeers := or (contains "TRUSTED_CA_FILE" $peerTls) (contains "CLIENT_CERT_AUTH" $peerTls) }}
{{- if and (include "pintle.hasAuthentication" .) (not $checksPeers) }}

WARNING: the members do not check each other's certificates (auth.peer). Every pod that reaches their
peer port counts as a member, so your network plugin must enforce network policies.
{{- end }}
{{- if and .Values.auth.client.secureTransport (hasKey (include "pintle.clientEnv" . | fromYaml) "ETCDCTL_INSECURE_SKIP_TLS_VERIFY") }}

WARNING: without auth.client.caFilename, pods and jobs do not verify the members to which they send
the password of root.
{{- end }}
{{- include "pintle.readExisting" . }}
{{- with .existing.statefulSet }}
{{- if and .spec.replicas (not (dig "status" "readyReplicas" 0 .)) }}

No pod was ready before this upgrade. If they have data, or had no node, Kubernetes replaces one pod
and waits until it is ready, which it cannot be without the others. Replace them all then:

  kubectl -n {{ $namespace }} delete pod -l {{ range $at, $label := keys $.existing.selector | sortAlpha }}{{ if $at }},{{ end }}{{ $label }}={{ get $.existing.selector $label }}{{ end }}
{{- end }}
{{- end }}
{{- $unused := include "pintle.unusedValues" (dict "context" . "values" .Values "prefix" "") | trim | splitList "\n" | compact }}
{{- if include "pintle.bitnamiImage" . }}
{{- $unused = concat (list "image.repository" "image.tag" "image.digest") $unused }}
{{- else if include "pintle.bitnamiTag" . }}
{{- $unused = concat (list "image.tag" "image.digest") $unused }}
{{- end }}
{{- if $unused }}

These values have no effect:
{{- range $unused }}
  {{ . }}
{{- end }}
{{- end }}
{{- end -}}
