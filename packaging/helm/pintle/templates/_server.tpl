{{/* Addresses, certificates and variables of the members, and of the programs that call them. */}}

{{/* "https" or "http": (dict "context" $ "kind" "client"). The kind is client or peer. */}}
{{- define "pintle.scheme" -}}
{{- if include "pintle.usesTls" . }}https{{ else }}http{{ end -}}
{{- end -}}

{{/* URL of a pod: (dict "context" $ "kind" "client" "pod" "NAME"). */}}
{{- define "pintle.url" -}}
{{- $ := .context -}}
{{- include "pintle.scheme" . }}://{{ .pod }}.{{ include "pintle.headless" $ }}.{{ include "pintle.namespace" $ -}}
.svc.{{ $.Values.clusterDomain }}:{{ index $.Values.containerPorts .kind -}}
{{- end -}}

{{/* Client URLs of all pods, at least of the first, separated by commas. */}}
{{- define "pintle.endpoints" -}}
{{- range $at := until (int (max 1 .Values.replicaCount)) -}}
{{- if $at }},{{ end -}}
{{- include "pintle.url" (dict "context" $ "kind" "client" "pod" (printf "%s-%d" (include "pintle.fullname" $) $at)) -}}
{{- end -}}
{{- end -}}

{{/* Value of --initial-cluster. */}}
{{- define "pintle.initialCluster" -}}
{{- range $at := until (int .Values.replicaCount) -}}
{{- $pod := printf "%s-%d" (include "pintle.fullname" $) $at -}}
{{- if $at }},{{ end }}{{ $pod }}={{ include "pintle.url" (dict "context" $ "kind" "peer" "pod" $pod) -}}
{{- end -}}
{{- end -}}

{{/*
"new" if the pods may form a cluster, otherwise "existing". Once all pods were ready, they have had data, and a new
cluster would hide its loss, unless there are no volumes or no other members, or a snapshot or backup is to be restored.
Some of the pods can be ready before the cluster has formed, and none may be during an outage.
With backup.initialUrl, the pods never form an empty cluster, and "existing" would only prevent the restore.
*/}}
{{- define "pintle.initialClusterState" -}}
{{- include "pintle.readExisting" . -}}
{{- $scripts := lookup "v1" "ConfigMap" (include "pintle.namespace" .) (printf "%s-scripts" (include "pintle.fullname" .)) -}}
{{- $wasExisting := contains "ETCD_INITIAL_CLUSTER_STATE='existing'" (dig "data" "cluster.env" "" $scripts) -}}
{{- $ready := int (dig "status" "readyReplicas" 0 .existing.statefulSet) -}}
{{- $areAllReady := and $ready (ge $ready (int (dig "spec" "replicas" 0 .existing.statefulSet))) -}}
{{- $hasData := and (or $wasExisting $areAllReady) .Values.persistence.enabled
  (gt (int .Values.replicaCount) 1) (not .Values.startFromSnapshot.enabled)
  (not (include "pintle.backup" . | fromYaml).initialUrl) -}}
{{- if and (include "pintle.backup" . | fromYaml).initialUrl (not .Values.command) -}}
new
{{- else -}}
{{- .Values.initialClusterState | default (empty $hasData | ternary "new" "existing") -}}
{{- end -}}
{{- end -}}

{{/* Whether the chart or cert-manager creates the certificates: (dict "context" $ "kind" "client"). */}}
{{- define "pintle.isGenerated" -}}
{{- with index .context.Values.auth .kind -}}
{{- if and (include "pintle.usesTls" $) (not .useAutoTLS) (not .existingSecret) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* Secret with certificates, or nothing: (dict "context" $ "kind" "client"). */}}
{{- define "pintle.tlsSecret" -}}
{{- $values := index .context.Values.auth .kind -}}
{{- if include "pintle.isGenerated" . -}}
{{- include "pintle.fullname" .context }}-{{ .kind }}-tls
{{- else if and $values.secureTransport $values.existingSecret -}}
{{- include "pintle.render" (list .context $values.existingSecret) -}}
{{- end -}}
{{- end -}}

{{/* Paths of the certificate, key and CA as YAML; without a known CA, ca is empty. */}}
{{- define "pintle.tlsFiles" -}}
{{- $values := index .context.Values.auth .kind -}}
{{- $dir := printf "/opt/bitnami/etcd/certs/%s" .kind -}}
{{- if include "pintle.isGenerated" . -}}
{cert: {{ $dir }}/tls.crt, key: {{ $dir }}/tls.key, ca: {{ $dir }}/ca.crt}
{{- else if include "pintle.tlsSecret" . -}}
{{- $ca := $values.caFilename | default ($values.enableAuthentication | ternary "ca.crt" "") -}}
{cert: {{ $dir }}/{{ $values.certFilename }}, key: {{ $dir }}/{{ $values.certKeyFilename }}, ca: {{ with $ca }}{{ $dir }}/{{ . }}{{ else }}""{{ end }}}
{{- else -}}
{}
{{- end -}}
{{- end -}}

{{- define "pintle.passwordSecret" -}}
{{- with .Values.auth.rbac.existingSecret }}{{ include "pintle.render" (list $ .) }}{{ else }}{{ include "pintle.fullname" . }}{{ end -}}
{{- end -}}

{{- define "pintle.passwordKey" -}}
{{- with .Values.auth.rbac }}{{ and .existingSecret .existingSecretPasswordKey | default "etcd-root-password" }}{{ end -}}
{{- end -}}

{{/* Whether tokens are JWTs. By default they are if there is a key, or if the running members use them. */}}
{{- define "pintle.usesJwt" -}}
{{- include "pintle.readExisting" . -}}
{{- $token := .Values.auth.token -}}
{{- $isInUse := hasPrefix "jwt,priv-key=/opt/bitnami/" (get .existing.variables "ETCD_AUTH_TOKEN") -}}
{{- if and $token.enabled (or (eq $token.type "jwt") (and (not $token.type) (or $token.privateKey.existingSecret $isInUse))) }}true{{ end -}}
{{- end -}}

{{- define "pintle.tokenSecret" -}}
{{- with .Values.auth.token.privateKey.existingSecret }}{{ include "pintle.render" (list $ .) }}{{ else }}{{ include "pintle.fullname" . }}-jwt-token{{ end -}}
{{- end -}}

{{/* The values of backups, as YAML. With --reuse-values, an older release has none. */}}
{{- define "pintle.backup" -}}
{{- include "pintle.render" (list . (.Values.backup | default dict)) -}}
{{- end -}}

{{/* What runs in the pods. */}}
{{- define "pintle.script" -}}
{{- .Files.Get "files/member.sh" }}
{{ .Files.Get "files/auth.sh" }}
{{ .Files.Get "files/snapshots.sh" }}
{{ .Files.Get "files/pod.sh" -}}
{{- end -}}

{{/* Variables of the script. */}}
{{- define "pintle.scriptEnv" -}}
- name: STATEFULSET_NAME
  value: {{ include "pintle.fullname" . }}
{{- if .Values.auth.rbac.create }}
- name: ETCD_ROOT_PASSWORD_FILE
  value: /opt/bitnami/etcd/secrets/{{ include "pintle.passwordKey" . }}
{{- end }}
{{- end -}}

{{/* Variables of etcdctl, as a map. */}}
{{- define "pintle.clientEnv" -}}
ETCDCTL_ENDPOINTS: {{ include "pintle.endpoints" . | quote }}
{{- if .Values.auth.client.secureTransport }}
{{- $files := include "pintle.tlsFiles" (dict "context" . "kind" "client") | fromYaml }}
{{- if $files.ca }}
ETCDCTL_CACERT: {{ $files.ca }}
{{- else }}
ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "true"
{{- end }}
{{- if and $files.cert (or .Values.auth.client.enableAuthentication .Values.auth.client.caFilename) }}
ETCDCTL_CERT: {{ $files.cert }}
ETCDCTL_KEY: {{ $files.key }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Volume mounts and volumes with the secrets that clientEnv refers to. */}}
{{- define "pintle.clientMounts" -}}
- name: tmp
  mountPath: /tmp
{{- if .Values.auth.rbac.create }}
- name: password
  mountPath: /opt/bitnami/etcd/secrets
  readOnly: true
{{- end }}
{{- if include "pintle.tlsSecret" (dict "context" . "kind" "client") }}
- name: client-certs
  mountPath: /opt/bitnami/etcd/certs/client
  readOnly: true
{{- end }}
{{- end -}}

{{/*
(dict "context" $ "isHook" true "podContext" POD_SECURITY_CONTEXT). A hook may run before the secrets
exist: Argo CD also runs it before the first installation.
*/}}
{{- define "pintle.clientVolumes" -}}
{{- $ := .context -}}
{{- $isHook := .isHook -}}
{{- $podContext := .podContext -}}
{{- $secrets := dict "password" ($.Values.auth.rbac.create | ternary (include "pintle.passwordSecret" $) "")
  "client-certs" (include "pintle.tlsSecret" (dict "context" $ "kind" "client")) -}}
- name: tmp
  emptyDir: {}
{{- range $name, $secret := $secrets }}
{{- if $secret }}
- name: {{ $name }}
  secret: {{- include "pintle.secretVolume" (list $podContext $secret) | nindent 4 }}
    {{- if $isHook }}
    optional: true
    {{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Variables for the TLS of one kind of listener: (dict "context" $ "kind" "peer"). */}}
{{- define "pintle.tlsEnv" -}}
{{- $values := index .context.Values.auth .kind -}}
{{- $prefix := eq .kind "peer" | ternary "ETCD_PEER_" "ETCD_" -}}
{{- $files := include "pintle.tlsFiles" . | fromYaml -}}
{{- $checked := or $values.enableAuthentication (and (eq .kind "peer") (include "pintle.isGenerated" .)) -}}
{{- if and $values.secureTransport $values.useAutoTLS }}
- name: {{ $prefix }}AUTO_TLS
  value: "true"
{{- else if include "pintle.usesTls" . }}
- name: {{ $prefix }}CERT_FILE
  value: {{ $files.cert }}
- name: {{ $prefix }}KEY_FILE
  value: {{ $files.key }}
{{- if $checked }}
- name: {{ $prefix }}CLIENT_CERT_AUTH
  value: "true"
{{- end }}
{{- /* The server requires certificates from its clients if this is set, but members need it too. */}}
{{- if and $files.ca (or $checked $values.caFilename (eq .kind "peer")) }}
- name: {{ $prefix }}TRUSTED_CA_FILE
  value: {{ $files.ca }}
{{- end }}
{{- if and (eq .kind "peer") (include "pintle.isGenerated" .) }}
{{- /* Only members have a certificate with this name, so their addresses need no check by DNS. */}}
- name: ETCD_PEER_CERT_ALLOWED_CN
  value: {{ include "pintle.commonName" . }}
- name: ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION
  value: "true"
{{- end }}
{{- end }}
{{- end -}}

{{/* Variables with the options in `configuration`. */}}
{{- define "pintle.configurationEnv" -}}
{{- $options := fromYaml (include "pintle.render" (list . .Values.configuration)) -}}
{{- range $name, $value := $options }}
- name: ETCD_{{ $name | upper | replace "-" "_" }}
  {{- if kindIs "slice" $value }}
  value: {{ join "," $value | quote }}
  {{- else }}
  value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
  {{- end }}
{{- end }}
{{- end -}}

{{/*
All variables of the server. Of two with the same name the last one stays, since Helm 4 cannot apply
both. MY_POD_NAME and MY_POD_IP stay in front of the variables that refer to them.
*/}}
{{- define "pintle.serverEnv" -}}
{{- $all := include "pintle.serverEnvWithRepeats" . | fromYamlArray -}}
{{- $last := dict -}}
{{- range $at, $variable := $all -}}
{{- if not (kindIs "map" $variable) }}{{ fail (printf "extraEnvVars is not a list of variables: %v" $variable) }}{{ end -}}
{{- $_ := set $last $variable.name $at -}}
{{- end -}}
{{- $first := list "MY_POD_NAME" "MY_POD_IP" -}}
{{- $result := list -}}
{{- range $first }}{{ $result = append $result (index $all (get $last .)) }}{{ end -}}
{{- range $at, $variable := $all -}}
{{- if and (eq (get $last $variable.name) $at) (not (has $variable.name $first)) }}{{ $result = append $result $variable }}{{ end -}}
{{- end -}}
{{- toYaml $result -}}
{{- end -}}

{{- define "pintle.serverEnvWithRepeats" -}}
- name: MY_POD_NAME
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
- name: MY_POD_IP
  valueFrom: { fieldRef: { fieldPath: status.podIP } }
{{ include "pintle.scriptEnv" . }}
{{- if and .Values.auth.rbac.create (not .Values.usePasswordFiles) }}
- name: ETCD_ROOT_PASSWORD
  valueFrom:
    secretKeyRef:
      name: {{ include "pintle.passwordSecret" . }}
      key: {{ include "pintle.passwordKey" . }}
{{- end }}
- name: ETCD_NAME
  value: $(MY_POD_NAME)
- name: ETCD_DATA_DIR
  value: /bitnami/etcd/data
- name: VOLUME_DIR
  value: /bitnami/etcd
{{- if .Values.command }}
{{- /* pod.sh reads these from cluster.env. Without them, each pod would form a cluster of its own. */}}
- name: ETCD_INITIAL_CLUSTER
  value: {{ include "pintle.initialCluster" . | quote }}
- name: ETCD_INITIAL_CLUSTER_STATE
  value: {{ include "pintle.initialClusterState" . | replace "new" "auto" }}
- name: ALLOW_NONE_AUTHENTICATION
  value: {{ .Values.auth.rbac.create | ternary "no" "yes" | quote }}
{{- end }}
- name: ETCD_INITIAL_CLUSTER_TOKEN
  value: {{ .Values.initialClusterToken | quote }}
{{- $client := dict "context" . "kind" "client" "pod" "$(MY_POD_NAME)" }}
{{- $peer := dict "context" . "kind" "peer" "pod" "$(MY_POD_NAME)" }}
- name: ETCD_ADVERTISE_CLIENT_URLS
  value: {{ include "pintle.url" $client }}
- name: ETCD_LISTEN_CLIENT_URLS
  value: {{ include "pintle.scheme" $client }}://0.0.0.0:{{ .Values.containerPorts.client }}
- name: ETCD_INITIAL_ADVERTISE_PEER_URLS
  value: {{ include "pintle.url" $peer }}
- name: ETCD_LISTEN_PEER_URLS
  value: {{ include "pintle.scheme" $peer }}://0.0.0.0:{{ .Values.containerPorts.peer }}
- name: ETCD_LISTEN_METRICS_URLS
  value: http://0.0.0.0:{{ .Values.containerPorts.metrics }}
{{- include "pintle.tlsEnv" $client }}
{{- include "pintle.tlsEnv" $peer }}
- name: ETCD_LOG_LEVEL
  value: {{ .Values.image.debug | ternary "debug" .Values.logLevel }}
{{- with .Values.auth }}
{{- if include "pintle.usesJwt" $ }}
- name: ETCD_AUTH_TOKEN
  value: jwt,priv-key=/opt/bitnami/etcd/certs/token/{{ .token.privateKey.filename }},sign-method={{ .token.signMethod }},ttl={{ .token.ttl }}
{{- end }}
{{- end }}
{{- with .Values.autoCompactionMode }}
- name: ETCD_AUTO_COMPACTION_MODE
  value: {{ . | quote }}
{{- end }}
{{- with .Values.autoCompactionRetention }}
- name: ETCD_AUTO_COMPACTION_RETENTION
  value: {{ . | quote }}
{{- end }}
{{- if .Values.startFromSnapshot.enabled }}
- name: SNAPSHOT_FILE
  value: /init-snapshot/{{ .Values.startFromSnapshot.snapshotFilename }}
{{- end }}
{{- with include "pintle.backup" . | fromYaml }}
{{- with .urls }}
- name: ETCD_BACKUP_URL
  value: {{ join "," . | quote }}
{{- end }}
{{- with .initialUrl }}
- name: INITIAL_BACKUP_URL
  value: {{ . | quote }}
{{- end }}
{{- if .keySecret }}
- name: ETCD_BACKUP_KEY_FILE
  value: /opt/bitnami/etcd/backup-key/{{ .keyFilename | default "backup.key" }}
{{- end }}
{{- end }}
{{- if .Values.quotas }}
- name: ETCD_QUOTA_FILE
  value: /scripts/quotas.yaml
{{- end }}
{{- if include "pintle.learners" . }}
{{- /* One place stays free for a voter that replaces itself. */}}
- name: ETCD_MAX_LEARNERS
  value: "17"
{{- end }}
{{- include "pintle.configurationEnv" . }}
{{- with .Values.extraEnvVars }}
{{ include "pintle.render" (list $ .) }}
{{- end }}
{{- end -}}

{{/* Common name of a generated certificate, which has at most 64 characters. */}}
{{- define "pintle.commonName" -}}
{{- printf "%s-%s" (include "pintle.fullname" .context | trunc 56) .kind -}}
{{- end -}}

{{/* Names for which a generated certificate is valid, as YAML: (dict "context" $ "kind" "client"). */}}
{{- define "pintle.dnsNames" -}}
{{- $ := .context -}}
{{- $namespace := include "pintle.namespace" $ -}}
{{- $services := list (printf "*.%s" (include "pintle.headless" $)) -}}
{{- $name := include "pintle.fullname" $ -}}
{{- if eq .kind "client" }}{{ $services = concat $services (list $name (print $name "-learner")) }}{{ end -}}
- localhost
{{- range $services }}
- {{ . | quote }}
- {{ printf "%s.%s" . $namespace | quote }}
- {{ printf "%s.%s.svc" . $namespace | quote }}
- {{ printf "%s.%s.svc.%s" . $namespace $.Values.clusterDomain | quote }}
{{- end }}
{{- if eq .kind "client" }}
{{- range $.Values.tls.dnsNames }}
- {{ . | quote }}
{{- end }}
{{- end }}
{{- end -}}
