{{/*
Pod template of a job that calls the cluster:
(dict "context" $ "values" VALUES "args" LIST "volume" CLAIM "directory" "/snapshots").
The script is part of the command, since the ConfigMap of an older release may not have it yet.
Kubernetes turns "$$" into "$".
*/}}
{{- define "pintle.job" -}}
{{- $ := .context -}}
{{- $values := .values -}}
metadata:
  {{- /* The network policy admits this label, also that of the release before an upgrade. */}}
  {{- $client := dict (printf "%s-client" (include "pintle.fullname" $) | trunc 63 | trimSuffix "-") "true" }}
  labels: {{- include "pintle.merge" (list $ (include "pintle.jobLabels" $ | fromYaml) $client $values.podLabels $.Values.commonLabels) | nindent 4 }}
  {{- with include "pintle.merge" (list $ $values.podAnnotations) }}
  annotations: {{- . | nindent 4 }}
  {{- end }}
spec:
  restartPolicy: OnFailure
  {{- include "pintle.pullSecrets" $ | nindent 2 }}
  serviceAccountName: {{ $values.serviceAccountName | default (include "pintle.jobAccount" .) }}
  automountServiceAccountToken: false
  {{- range $name := list "nodeSelector" "tolerations" }}
  {{- with index $values $name | default (index $.Values $name) }}
  {{ $name }}: {{- include "pintle.render" (list $ .) | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- $pod := mergeOverwrite (deepCopy $.Values.podSecurityContext) ($values.podSecurityContext | default dict) }}
  {{- $container := mergeOverwrite (deepCopy $.Values.containerSecurityContext) ($values.containerSecurityContext | default dict) }}
  {{- if $pod.enabled }}
  securityContext: {{- include "pintle.securityContext" (list $ $pod) | nindent 4 }}
  {{- end }}
  containers:
    - name: etcdctl
      image: {{ include "pintle.image" $ }}
      imagePullPolicy: {{ $.Values.image.pullPolicy }}
      {{- if $container.enabled }}
      securityContext: {{- include "pintle.securityContext" (list $ $container) | nindent 8 }}
      {{- end }}
      {{- if $values.command }}
      command: {{- include "pintle.render" (list $ $values.command) | nindent 8 }}
      {{- with $values.args }}
      args: {{- include "pintle.render" (list $ .) | nindent 8 }}
      {{- end }}
      {{- else }}
      command:
        - /bin/sh
        - -c
        - |
          {{- include "pintle.script" $ | replace "$" "$$" | nindent 10 }}
        - pod.sh
      args: {{- toYaml .args | nindent 8 }}
      {{- end }}
      env:
        {{- include "pintle.scriptEnv" $ | nindent 8 }}
        {{- range $name, $value := include "pintle.clientEnv" $ | fromYaml }}
        - name: {{ $name }}
          value: {{ $value | quote }}
        {{- end }}
        {{- if .isHook }}
        - name: FORMER_SETTINGS
          value: /former/cluster.env
        {{- end }}
      resources: {{- toYaml $values.resources | nindent 8 }}
      volumeMounts:
        {{- include "pintle.clientMounts" $ | nindent 8 }}
        {{- if .isHook }}
        - name: former
          mountPath: /former
        {{- end }}
        {{- if .volume }}
        - name: snapshots
          mountPath: {{ .directory }}
          {{- with $.Values.disasterRecovery.pvc.subPath }}
          subPath: {{ . }}
          {{- end }}
        {{- end }}
  volumes:
    {{- include "pintle.clientVolumes" (dict "context" $ "isHook" .isHook "podContext" $pod) | nindent 4 }}
    {{- if .isHook }}
    {{- /* A hook runs before the ConfigMap is replaced. */}}
    - name: former
      configMap: { name: {{ include "pintle.fullname" $ }}-scripts, optional: true }
    {{- end }}
    {{- with .volume }}
    - name: snapshots
      persistentVolumeClaim: { claimName: {{ . }} }
    {{- end }}
{{- end -}}

{{/* A job before an upgrade runs before the service account of the new release exists. */}}
{{- define "pintle.jobAccount" -}}
{{- .isHook | ternary "default" (include "pintle.serviceAccount" .context) -}}
{{- end -}}
