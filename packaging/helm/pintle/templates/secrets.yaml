{{- /* Generated passwords and keys stay the same in upgrades. */}}
{{- $namespace := include "pintle.namespace" . }}
{{- with .Values.auth }}
{{- if and .rbac.create (not .rbac.existingSecret) }}
{{- $old := lookup "v1" "Secret" $namespace (include "pintle.passwordSecret" $) }}
{{- $password := get ($old.data | default dict) "etcd-root-password" | b64dec | default
  (randAlphaNum 16) }}
{{- /* Volumes and snapshots stay after an uninstallation, and are of no use without it. */}}
{{- $annotations := or $.Values.persistence.enabled $.Values.disasterRecovery.enabled
  | ternary (dict "helm.sh/resource-policy" "keep") dict }}
{{- $_ := set $annotations "pintle/peer-scheme" (include "pintle.scheme"
  (dict "context" $ "kind" "peer")) }}
apiVersion: v1
kind: Secret
metadata: {{- include "pintle.metadata" (dict "context" $ "annotations" $annotations)
  | nindent 2 }}
type: Opaque
{{- if not .rbac.rootPassword }}{{ include "pintle.immutableIfUnknown" $ }}{{ end }}
data:
  etcd-root-password: {{ .rbac.rootPassword | default $password | b64enc }}
{{- end }}
{{- if and (include "pintle.usesJwt" $) (not .token.privateKey.existingSecret) }}
{{- $old := lookup "v1" "Secret" $namespace (include "pintle.tokenSecret" $) }}
{{- $file := .token.privateKey.filename }}
{{- $type := hasPrefix "ES" .token.signMethod | ternary "ecdsa" "rsa" }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "pintle.metadata" (dict "context" $ "suffix" "-jwt-token") | nindent 2 }}
type: Opaque
{{- include "pintle.immutableIfUnknown" $ }}
data:
  {{ $file }}: {{ get ($old.data | default dict) $file | default (genPrivateKey $type | b64enc) }}
{{- end }}
{{- end }}
