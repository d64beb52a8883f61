{{- /* Certificates for clients and peers. Each kind has its own CA, so that clients cannot act as
  members. */}}
{{- $tls := .Values.tls }}
{{- range $kind := list "client" "peer" }}
{{- $of := dict "context" $ "kind" $kind }}
{{- $name := include "pintle.tlsSecret" $of }}
{{- $commonName := include "pintle.commonName" $of }}
{{- $dnsNames := include "pintle.dnsNames" $of }}
{{- $old := lookup "v1" "Secret" (include "pintle.namespace" $) $name }}
{{- $wasIssued := dig "metadata" "annotations" "cert-manager.io/certificate-name" "" $old }}
{{- $isAskedFor := or (index $.Values.auth $kind).secureTransport $wasIssued }}
{{- if not (include "pintle.isGenerated" $of) }}
{{- /* Default certificates for peers stay the same if cert-manager is chosen for clients. */}}
{{- else if or (eq $tls.generator "helm") (not $isAskedFor) }}
{{- $data := $old.data }}
{{- $days := 3650 }}
{{- $annotations := dict }}
{{- if eq $kind "peer" }}
{{- /* Nothing renews these, and their expiry would stop the cluster. */}}
{{- $days = 36500 }}
{{- /* A wrong domain can be corrected while no pod is ready. */}}
{{- $domain := $.Values.clusterDomain }}
{{- $annotations = dict "pintle/cluster-domain" $domain }}
{{- if ne $domain (dig "metadata" "annotations" "pintle/cluster-domain" $domain $old) }}
{{- $data = dict }}
{{- end }}
{{- end }}
{{- if not $data }}
{{- $ca := genCAWithKey (printf "%s-ca" $commonName) $days (genPrivateKey "ecdsa") }}
{{- $names := fromYamlArray $dnsNames }}
{{- $cert := genSignedCertWithKey $commonName (list "127.0.0.1") $names $days $ca
  (genPrivateKey "ecdsa") }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $cert.Cert) "tls.key"
  (b64enc $cert.Key) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "pintle.metadata" (dict "context" $ "name" $name "annotations" $annotations)
  | nindent 2 }}
type: kubernetes.io/tls
{{- include "pintle.immutableIfUnknown" $ }}
data: {{- toYaml $data | nindent 2 }}
{{- else }}
{{- $issuer := $tls.issuer }}
{{- if not $issuer.name }}
{{- $issuer = dict "name" (printf "%s-ca" $name) "kind" "Issuer" }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "pintle.metadata" (dict "context" $ "name" (printf "%s-selfsigned" $name))
  | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "pintle.metadata" (dict "context" $ "name" $issuer.name) | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $commonName }}-ca
  secretName: {{ $issuer.name }}
  duration: 87600h
  privateKey: { algorithm: ECDSA, size: 256 }
  issuerRef: { name: {{ $name }}-selfsigned, kind: Issuer }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "pintle.metadata" (dict "context" $ "name" $issuer.name) | nindent 2 }}
spec:
  ca: { secretName: {{ $issuer.name }} }
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "pintle.metadata" (dict "context" $ "name" $name) | nindent 2 }}
spec:
  secretName: {{ $name }}
  commonName: {{ $commonName }}
  dnsNames: {{- $dnsNames | nindent 4 }}
  ipAddresses: [127.0.0.1]
  usages: [server auth, client auth]
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
  issuerRef: {{- toYaml $issuer | nindent 4 }}
{{- end }}
{{- end }}
