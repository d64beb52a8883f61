{{- include "pintle.check" . }}
{{- $tokenKey := include "pintle.usesJwt" . }}
{{- $members := int .Values.replicaCount | default (include "pintle.existingMembers" .) }}
{{- $podContext := .Values.podSecurityContext }}
{{- $peerSecret := include "pintle.tlsSecret" (dict "context" . "kind" "peer") }}
{{- $backup := include "pintle.backup" . | fromYaml }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "pintle.metadata"
  (dict "context" . "annotations" (dict "pintle/members" (toString $members))) | nindent 2 }}
spec:
  replicas: {{ .Values.replicaCount }}
  minReadySeconds: {{ int .Values.minReadySeconds }}
  serviceName: {{ include "pintle.headless" . }}
  podManagementPolicy: {{ .Values.podManagementPolicy }}
  updateStrategy: {{- include "pintle.render" (list . .Values.updateStrategy) | nindent 4 }}
  selector:
    matchLabels: {{- include "pintle.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "pintle.merge"
        (list . (include "pintle.labels" . | fromYaml) .Values.podLabels .Values.commonLabels)
        | nindent 8 }}
      {{- $scrape := .Values.metrics.enabled | ternary .Values.metrics.podAnnotations dict }}
      {{- /* The default ones would lead to a closed port, and raise alerts. */}}
      {{- if and (eq (include "pintle.metricsPort" .) "client") (kindIs "map" $scrape)
        (not (hasKey $scrape "prometheus.io/scheme")) }}
      {{- $scrape = omit $scrape "prometheus.io/scrape" "prometheus.io/port" }}
      {{- end }}
      {{- with include "pintle.merge" (list . .Values.podAnnotations $scrape) }}
      annotations: {{- . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "pintle.pullSecrets" . | nindent 6 }}
      serviceAccountName: {{ include "pintle.serviceAccount" . }}
      automountServiceAccountToken: {{ .Values.automountServiceAccountToken }}
      {{- with include "pintle.affinity" . | trim }}
      affinity: {{- . | nindent 8 }}
      {{- end }}
      {{- range $name := list "hostAliases" "nodeSelector" "tolerations"
        "topologySpreadConstraints" }}
      {{- with index $.Values $name }}
      {{ $name }}: {{- include "pintle.render" (list $ .) | nindent 8 }}
      {{- end }}
      {{- end }}
      {{- range $name := list "schedulerName" "priorityClassName" "runtimeClassName"
        "terminationGracePeriodSeconds" "shareProcessNamespace" }}
      {{- with index $.Values $name }}
      {{ $name }}: {{ . }}
      {{- end }}
      {{- end }}
      {{- if .Values.podSecurityContext.enabled }}
      securityContext: {{- include "pintle.securityContext" (list . .Values.podSecurityContext)
        | nindent 8 }}
      {{- end }}
      {{- $changeOwner := and .Values.volumePermissions.enabled .Values.persistence.enabled }}
      {{- if or .Values.initContainers $changeOwner }}
      initContainers:
        {{- with .Values.initContainers }}
        {{- include "pintle.render" (list $ .) | nindent 8 }}
        {{- end }}
        {{- if $changeOwner }}
        - name: volume-permissions
          image: {{ include "pintle.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [chown, -R, "{{ .Values.containerSecurityContext.runAsUser }}:{{
            .Values.podSecurityContext.fsGroup }}", /bitnami/etcd]
          securityContext: { runAsUser: 0, runAsNonRoot: false }
          resources: {{- toYaml .Values.volumePermissions.resources | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /bitnami/etcd
        {{- end }}
      {{- end }}
      containers:
        - name: etcd
          image: {{ include "pintle.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if .Values.containerSecurityContext.enabled }}
          securityContext: {{- include "pintle.securityContext"
            (list . .Values.containerSecurityContext) | nindent 12 }}
          {{- end }}
          {{- if .Values.diagnosticMode.enabled }}
          command: {{- include "pintle.render" (list . .Values.diagnosticMode.command)
            | nindent 12 }}
          args: {{- include "pintle.render" (list . .Values.diagnosticMode.args) | nindent 12 }}
          {{- else if .Values.command }}
          command: {{- include "pintle.render" (list . .Values.command) | nindent 12 }}
          args: {{- include "pintle.render" (list . .Values.args) | nindent 12 }}
          {{- else }}
          command: [/bin/sh, /scripts/pod.sh, start]
          args: {{- include "pintle.render" (list . .Values.args) | nindent 12 }}
          {{- end }}
          env: {{- include "pintle.serverEnv" . | nindent 12 }}
          {{- if or .Values.extraEnvVarsCM .Values.extraEnvVarsSecret $backup.credentialsSecret }}
          envFrom:
            {{- with $backup.credentialsSecret }}
            - secretRef: { name: {{ . | quote }} }
            {{- end }}
            {{- with .Values.extraEnvVarsCM }}
            - configMapRef: { name: {{ include "pintle.render" (list $ .) }} }
            {{- end }}
            {{- with .Values.extraEnvVarsSecret }}
            - secretRef: { name: {{ include "pintle.render" (list $ .) }} }
            {{- end }}
          {{- end }}
          ports:
            {{- range $name := list "client" "peer" "metrics" }}
            - name: {{ $name }}
              containerPort: {{ index $.Values.containerPorts $name }}
            {{- end }}
          {{- if not .Values.diagnosticMode.enabled }}
          {{- include "pintle.probe" (list . "liveness" "/livez") }}
          {{- include "pintle.probe" (list . "readiness" "/readyz?allow_unformed=true") }}
          {{- include "pintle.probe" (list . "startup" "/livez") }}
          {{- end }}
          {{- with .Values.lifecycleHooks }}
          lifecycle: {{- include "pintle.render" (list $ .) | nindent 12 }}
          {{- end }}
          resources: {{- include "pintle.resources" . | nindent 12 }}
          volumeMounts:
            {{- include "pintle.clientMounts" . | nindent 12 }}
            - name: data
              mountPath: /bitnami/etcd
            - name: scripts
              mountPath: /scripts
            {{- if $peerSecret }}
            - name: peer-certs
              mountPath: /opt/bitnami/etcd/certs/peer
              readOnly: true
            {{- end }}
            {{- if $tokenKey }}
            - name: token-key
              mountPath: /opt/bitnami/etcd/certs/token
              readOnly: true
            {{- end }}
            {{- if $backup.keySecret }}
            - name: backup-key
              mountPath: /opt/bitnami/etcd/backup-key
              readOnly: true
            {{- end }}
            {{- if .Values.startFromSnapshot.enabled }}
            - name: snapshot
              mountPath: /init-snapshot
              readOnly: true
              {{- with empty .Values.startFromSnapshot.existingClaim | ternary
                .Values.disasterRecovery.pvc.subPath "" }}
              subPath: {{ . }}
              {{- end }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- include "pintle.render" (list $ .) | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- include "pintle.render" (list $ .) | nindent 8 }}
        {{- end }}
      volumes:
        {{- include "pintle.clientVolumes" (dict "context" . "podContext" $podContext) | nindent 8 }}
        - name: scripts
          configMap:
            name: {{ include "pintle.fullname" . }}-scripts
        {{- if $peerSecret }}
        - name: peer-certs
          secret: {{- include "pintle.secretVolume" (list $podContext $peerSecret) | nindent 12 }}
        {{- end }}
        {{- if $tokenKey }}
        - name: token-key
          secret: {{- include "pintle.secretVolume"
            (list $podContext (include "pintle.tokenSecret" .)) | nindent 12 }}
        {{- end }}
        {{- with $backup.keySecret }}
        - name: backup-key
          secret: {{- include "pintle.secretVolume" (list $podContext .) | nindent 12 }}
        {{- end }}
        {{- if .Values.startFromSnapshot.enabled }}
        - name: snapshot
          persistentVolumeClaim:
            claimName: {{ tpl .Values.startFromSnapshot.existingClaim . | default
              (include "pintle.snapshotClaim" .) }}
        {{- end }}
        {{- if not .Values.persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- include "pintle.render" (list $ .) | nindent 8 }}
        {{- end }}
  {{- if .Values.persistence.enabled }}
  {{- with .Values.persistentVolumeClaimRetentionPolicy }}
  {{- if .enabled }}
  persistentVolumeClaimRetentionPolicy: {{- omit . "enabled" | toYaml | nindent 4 }}
  {{- end }}
  {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- with .Values.persistence.annotations }}
        annotations: {{- include "pintle.render" (list $ .) | nindent 10 }}
        {{- end }}
        {{- with .Values.persistence.labels }}
        labels: {{- include "pintle.render" (list $ .) | nindent 10 }}
        {{- end }}
      spec:
        accessModes: {{- toYaml .Values.persistence.accessModes | nindent 10 }}
        resources:
          requests:
            storage: {{ .Values.persistence.size | quote }}
        {{- with .Values.persistence.selector }}
        selector: {{- include "pintle.render" (list $ .) | nindent 10 }}
        {{- end }}
        {{- include "pintle.storageClass" (list . .Values.persistence.storageClass) | nindent 8 }}
    {{- with .Values.extraVolumeClaimTemplates }}
    {{- include "pintle.render" (list $ .) | nindent 4 }}
    {{- end }}
  {{- end }}
