# Turns on all parts of the chart that are off by default.
commonLabels: { team: storage }
commonAnnotations: { example.com/owner: storage }
global:
  imagePullSecrets: [registry]
image:
  pullSecrets: [{ name: other }]
auth:
  rbac: { rootPassword: that-of-the-snapshot }
  token:
    type: jwt
    signMethod: ES256
  client:
    secureTransport: true
    enableAuthentication: true
  peer:
    secureTransport: true
usePasswordFiles: false
configuration: |
  log-outputs: [stderr]
  alarm-auto-disarm: true
hostAliases: [{ ip: 127.0.0.1, hostnames: [example.com] }]
lifecycleHooks: { preStop: { exec: { command: ["true"] } } }
customLivenessProbe: { tcpSocket: { port: client } }
extraEnvVars: [{ name: ETCD_HEARTBEAT_INTERVAL, value: "200" }]
extraEnvVarsCM: "{{ .Release.Name }}-variables"
extraEnvVarsSecret: secret-variables
extraVolumes: [{ name: more, emptyDir: {} }]
extraVolumeMounts: [{ name: more, mountPath: /more }]
initContainers: [{ name: init, image: busybox, command: ["true"] }]
sidecars: [{ name: sidecar, image: busybox, command: [sleep, "1000"] }]
podAnnotations: { example.com/pod: "yes" }
podLabels: { zone: a }
podAffinityPreset: hard
nodeAffinityPreset: { type: soft, key: disk, values: [ssd] }
nodeSelector: { kubernetes.io/os: linux }
tolerations: [{ key: dedicated, operator: Exists }]
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
    labelSelector: { matchLabels: { app.kubernetes.io/component: etcd } }
terminationGracePeriodSeconds: 60
shareProcessNamespace: true
persistentVolumeClaimRetentionPolicy: { enabled: true }
resources: { requests: { cpu: 1, memory: 1Gi }, limits: { memory: 4Gi } }
service:
  type: LoadBalancer
  nodePorts: { client: 30079 }
  loadBalancerSourceRanges: [10.0.0.0/8]
  sessionAffinity: ClientIP
  sessionAffinityConfig: { clientIP: { timeoutSeconds: 300 } }
  extraPorts: [{ name: more, port: 8080 }]
  annotations: { example.com/balancer: internal }
persistence:
  storageClass: fast
  labels: { backup: "yes" }
volumePermissions: { enabled: true }
networkPolicy:
  allowExternal: false
  allowExternalEgress: false
  ingressNSMatchLabels: { team: storage }
  ingressNSPodMatchLabels: { role: client }
  extraIngress: [{ ports: [{ port: 8080 }] }]
  extraEgress: [{ ports: [{ port: 443 }] }]
metrics: { enabled: true }
startFromSnapshot: { enabled: true, snapshotFilename: db-2026-01-31_12-00-00 }
disasterRecovery:
  enabled: true
  pvc: { subPath: etcd }
defrag: { enabled: true }
