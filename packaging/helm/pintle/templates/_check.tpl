{{/* Stops with a message for each pair of values that contradict each other. */}}
{{- define "pintle.check" -}}
{{- $errors := list -}}
{{- range $kind := list "client" "peer" -}}
{{- $prefix := printf "auth.%s" $kind -}}
{{- with index $.Values.auth $kind -}}
{{- if and .existingSecret .useAutoTLS -}}
{{- $errors = append $errors (printf "%s.existingSecret and %s.useAutoTLS: choose one" $prefix $prefix) -}}
{{- end -}}
{{- if and .enableAuthentication .useAutoTLS -}}
{{- $errors = append $errors (printf "%s.enableAuthentication and %s.useAutoTLS: the server cannot check certificates without a CA" $prefix $prefix) -}}
{{- end -}}
{{- if and (or .enableAuthentication .existingSecret .useAutoTLS) (not .secureTransport) -}}
{{- $errors = append $errors (printf "%s.secureTransport is not true, but other values of %s ask for TLS" $prefix $prefix) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- with .Values.auth -}}
{{- if and .rbac.rootPassword .rbac.existingSecret -}}
{{- $errors = append $errors "auth.rbac.rootPassword and auth.rbac.existingSecret: choose one" -}}
{{- end -}}
{{- if and (or .rbac.rootPassword .rbac.existingSecret) (not .rbac.create) -}}
{{- $errors = append $errors "auth.rbac.create is false, but there is a password: everybody could read and write" -}}
{{- end -}}
{{- if and (include "pintle.usesJwt" $) (not .token.privateKey.existingSecret) (not (has .token.signMethod (list "RS256" "RS384" "RS512" "PS256" "PS384" "PS512" "ES256"))) -}}
{{- $errors = append $errors (printf "auth.token.signMethod %s requires auth.token.privateKey.existingSecret" .token.signMethod) -}}
{{- end -}}
{{- end -}}
{{- with .Values.pdb -}}
{{- if and .create .minAvailable .maxUnavailable -}}
{{- $errors = append $errors "pdb.minAvailable and pdb.maxUnavailable: choose one" -}}
{{- end -}}
{{- end -}}
{{- with .Values.containerPorts -}}
{{- if lt (len (uniq (list (int .client) (int .peer) (int .metrics)))) 3 -}}
{{- $errors = append $errors "containerPorts: client, peer and metrics must differ" -}}
{{- end -}}
{{- end -}}
{{- if and .Release.IsInstall (eq .Values.podManagementPolicy "OrderedReady") (gt (int .Values.replicaCount) 1) -}}
{{- $errors = append $errors "podManagementPolicy is OrderedReady and replicaCount is above 1: the first pod would wait for the others, which Kubernetes starts later. Use Parallel" -}}
{{- end -}}
{{- with .Values.startFromSnapshot -}}
{{- if and .enabled (not .snapshotFilename) -}}
{{- $errors = append $errors "startFromSnapshot.enabled requires startFromSnapshot.snapshotFilename" -}}
{{- end -}}
{{- if and .enabled (include "pintle.backup" $ | fromYaml).initialUrl -}}
{{- $errors = append $errors "startFromSnapshot.enabled and backup.initialUrl: set only one" -}}
{{- end -}}
{{- if and .enabled (not .existingClaim) (not $.Values.disasterRecovery.enabled) -}}
{{- $errors = append $errors "startFromSnapshot.enabled requires startFromSnapshot.existingClaim or disasterRecovery.enabled" -}}
{{- end -}}
{{- end -}}
{{- range $name := list "podMonitor" "serviceMonitor" "prometheusRule" "dashboard" -}}
{{- if and (index $.Values.metrics $name | default dict).enabled (not $.Values.metrics.enabled) -}}
{{- $errors = append $errors (printf "metrics.%s.enabled requires metrics.enabled" $name) -}}
{{- end -}}
{{- end -}}
{{- with .Values.persistentVolumeClaimRetentionPolicy -}}
{{- if and .enabled (eq (toString .whenScaled) "Delete") $.Values.persistence.enabled (eq (int $.Values.replicaCount) 0) -}}
{{- $errors = append $errors "replicaCount is 0 and persistentVolumeClaimRetentionPolicy.whenScaled is Delete: all data would be deleted" -}}
{{- end -}}
{{- end -}}
{{- if and .Values.learners.enabled (kindIs "slice" .Values.extraEnvVars) -}}
{{- range .Values.extraEnvVars -}}
{{- if and (kindIs "map" .) (eq (toString .name) "ETCD_MAX_CLUSTER_VERSION") (regexMatch "^v?3[.][45]" (toString .value)) -}}
{{- $errors = append $errors "learners.enabled needs an ETCD_MAX_CLUSTER_VERSION of 3.6 or more: older versions of etcd allow only one learner" -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range list "pintle.configurationErrors" "pintle.bitnamiErrors" "pintle.upgradeErrors" -}}
{{- $errors = concat $errors (include . $ | fromYamlArray) -}}
{{- end -}}
{{- with $errors }}{{ fail (printf "these values contradict each other:\n- %s\n" (join "\n- " .)) }}{{ end -}}
{{- include "pintle.checkPeerScheme" . -}}
{{- end -}}

{{/* Options in `configuration` that the chart sets itself, or that are no options. */}}
{{- define "pintle.configurationErrors" -}}
{{- $own := list "name" "data-dir" "listen-peer-urls" "listen-client-urls" "listen-metrics-urls" "initial-advertise-peer-urls"
  "advertise-client-urls" "initial-cluster" "initial-cluster-state" "initial-cluster-token" -}}
{{- $errors := list -}}
{{- $options := fromYaml (include "pintle.render" (list . .Values.configuration)) -}}
{{- if hasKey $options "Error" -}}
{{- $errors = append $errors (printf "configuration is not a YAML map: %s" $options.Error) -}}
{{- end -}}
{{- range $name, $value := $options -}}
{{- if has $name $own -}}
{{- $errors = append $errors (printf "configuration: the chart sets %s itself" $name) -}}
{{- else if kindIs "map" $value -}}
{{- $errors = append $errors (printf "configuration: use auth.client and auth.peer instead of %s" $name) -}}
{{- end -}}
{{- end -}}
{{- toYaml $errors -}}
{{- end -}}

{{/* Values of Bitnami's chart that would lose their meaning, where that could do harm. */}}
{{- define "pintle.bitnamiErrors" -}}
{{- $errors := list -}}
{{- $values := .Values | toYaml | fromYaml -}}
{{- $renamed := dict "auth.rbac.enabled" "auth.rbac.create" "statefulset.replicaCount" "replicaCount"
  "statefulset.podManagementPolicy" "podManagementPolicy" "statefulset.updateStrategy" "updateStrategy.type"
  "securityContext.runAsUser" "containerSecurityContext.runAsUser" "securityContext.fsGroup" "podSecurityContext.fsGroup"
  "service.port" "service.ports.client" "service.peerPort" "containerPorts.peer"
  "etcd.initialClusterState" "initialClusterState" "envVarsConfigMap" "extraEnvVarsCM" -}}
{{- range $old, $new := $renamed -}}
{{- $oldValue := include "pintle.valueAt" (list $values $old) -}}
{{- $newValue := include "pintle.valueAt" (list $values $new) -}}
{{- if and $oldValue (ne $oldValue $newValue) -}}
{{- $errors = append $errors (printf "%s is %s, but its successor %s is %q: remove the first, and set the second" $old $oldValue $new $newValue) -}}
{{- end -}}
{{- end -}}
{{- range list "allowNoneAuthentication" "auth.rbac.allowNoneAuthentication" -}}
{{- if and (eq (include "pintle.valueAt" (list $values .)) "false") (not $values.auth.rbac.create) -}}
{{- $errors = append $errors (printf "%s and auth.rbac.create are false: everybody could read and write" .) -}}
{{- end -}}
{{- end -}}
{{- range list "existingConfigmap" "configFileConfigMap" -}}
{{- if get $values . -}}
{{- $errors = append $errors (printf "%s is not read, so its TLS and its data directory would be lost: move its options to configuration, auth.client and auth.peer" .) -}}
{{- end -}}
{{- end -}}
{{- if and .Values.args (not .Values.command) (not (regexMatch "^(-|\\{\\{|\\$\\()" (toString (first .Values.args)))) -}}
{{- $errors = append $errors (printf "args starts with %v, but without command it has only flags of the server" (first .Values.args)) -}}
{{- end -}}
{{- if and (include "pintle.bitnamiTag" .) (not (include "pintle.bitnamiImage" .)) (not (contains "pintle" .Values.image.repository)) -}}
{{- $errors = append $errors (printf "image.tag %s is a version of etcd: set image.repository and image.tag to an image of pintle" .Values.image.tag) -}}
{{- end -}}
{{- /* Bitnami's chart selects its pods by these labels of the user. */ -}}
{{- $own := include "pintle.labels" . | fromYaml -}}
{{- $labels := include "pintle.merge" (list . .Values.podLabels .Values.commonLabels) | fromYaml -}}
{{- range $name, $value := pick $labels "app.kubernetes.io/name" "app.kubernetes.io/instance" -}}
{{- if and (not $.existing.isKnown) (ne (toString $value) (get $own $name)) -}}
{{- $errors = append $errors (printf "podLabels or commonLabels sets %s to %v, but the services would select %s: remove the label, or set nameOverride and fullnameOverride" $name $value (get $own $name)) -}}
{{- end -}}
{{- end -}}
{{- toYaml $errors -}}
{{- end -}}

{{/* A value as text, or nothing if it is not set: (list MAP "auth.rbac.enabled"). */}}
{{- define "pintle.valueAt" -}}
{{- $value := index . 0 -}}
{{- range splitList "." (index . 1) -}}
{{- if kindIs "map" $value }}{{ $value = get $value . }}{{ else }}{{ $value = "" }}{{ end -}}
{{- end -}}
{{- if kindIs "string" $value }}{{ $value }}{{ else if not (kindIs "invalid" $value) }}{{ toJson $value }}{{ end -}}
{{- end -}}

{{/* Changes that a cluster or its data does not survive. */}}
{{- define "pintle.upgradeErrors" -}}
{{- $errors := list -}}
{{- include "pintle.readExisting" . -}}
{{- $old := .existing.statefulSet -}}
{{- $variables := .existing.variables -}}
{{- $count := int .Values.replicaCount -}}
{{- $running := int (dig "spec" "replicas" 0 $old) -}}
{{- $members := int (include "pintle.existingMembers" .) -}}
{{- with $variables.ETCD_ADVERTISE_CLIENT_URLS -}}
{{- if and (gt $running $count) (not (hasPrefix (printf "%s:" (include "pintle.scheme" (dict "context" $ "kind" "client"))) .)) -}}
{{- $errors = append $errors "auth.client.secureTransport and replicaCount: change one after the other" -}}
{{- end -}}
{{- end -}}
{{- with $variables.ETCD_INITIAL_ADVERTISE_PEER_URLS -}}
{{- $new := dict -}}
{{- range include "pintle.serverEnv" $ | fromYamlArray }}{{ $_ := set $new .name .value }}{{ end -}}
{{- $url := toString $new.ETCD_INITIAL_ADVERTISE_PEER_URLS -}}
{{- if ne (hasPrefix "https:" .) (hasPrefix "https:" $url) -}}
{{- $errors = append $errors (printf "auth.peer.secureTransport differs from that of the running cluster, whose members could not reach each other: set it to %t, with the other values of auth.peer as before. To change it, install a new release from a snapshot" (hasPrefix "https:" .)) -}}
{{- else if and (ne . $url) (dig "status" "readyReplicas" 0 $old) -}}
{{- $errors = append $errors (printf "clusterDomain or containerPorts.peer: the members know each other as %s, and could not reach %s. Install a new release from a snapshot" . $url) -}}
{{- end -}}
{{- end -}}
{{- if and $variables (not $variables.STATEFULSET_NAME) $running (gt $count $running) -}}
{{- $errors = append $errors (printf "replicaCount is %d, but Bitnami's chart runs %d: switch with replicaCount=%d, and scale afterwards" $count $running $running) -}}
{{- end -}}
{{- if and $count (not $running) .Values.persistence.enabled (lt $count $members) (or $old (le (mul 2 $count) $members)) -}}
{{- $errors = append $errors (printf "replicaCount is %d, but the volumes may belong to a cluster of %d, and members can only be removed while it runs: start with replicaCount=%d, and scale down afterwards" $count $members $members) -}}
{{- end -}}
{{- if and (gt $running $count) $count (not .Values.preUpgradeJob.enabled) (le (mul 2 $count) $running) -}}
{{- $errors = append $errors (printf "preUpgradeJob.enabled is false, and %d of %d members are no majority: call `pod.sh remove-from %d` in a pod and `kubectl scale` first" $count $running $count) -}}
{{- end -}}
{{- if and (not $old) .existing.otherName (not .Values.initialClusterState) -}}
{{- $errors = append $errors (printf "the members of this release are called %s, and %s would have new, empty volumes: set fullnameOverride=%s, or initialClusterState=new for an empty cluster" .existing.otherName (include "pintle.fullname" .) .existing.otherName) -}}
{{- end -}}
{{- if and (dig "spec" "volumeClaimTemplates" list $old) (not .Values.persistence.enabled) -}}
{{- $errors = append $errors "persistence.enabled is false, but the members have their data in volumes" -}}
{{- end -}}
{{- toYaml $errors -}}
{{- end -}}
