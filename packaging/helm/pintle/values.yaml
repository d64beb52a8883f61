# Names and defaults are those of Bitnami's chart for etcd, except where a comment says "own value".
# docs/install/helm.md is the manual.

global:
  imageRegistry: ""
  imagePullSecrets: []
  defaultStorageClass: ""
  compatibility:
    openshift:
      # Leave users and groups to OpenShift: auto, force or disabled.
      adaptSecurityContext: auto

# Objects are named RELEASE-etcd, or RELEASE if that contains "etcd".
nameOverride: ""
fullnameOverride: ""
namespaceOverride: ""
clusterDomain: cluster.local
commonLabels: {}
commonAnnotations: {}
extraDeploy: []

image:
  # With these two defaults, a published chart uses the image that was published with it.
  registry: ""
  repository: pintle
  # The variant with a shell. Default: the version of the program and "-shell".
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []
  # Log at level debug.
  debug: false

# Number of members. An odd number is best: 3 tolerate the failure of 1, 5 that of 2.
replicaCount: 3

# Own value: members without a vote that serve clients, behind the service NAME-learner.
learners:
  # A change restarts the voters, one after the other.
  enabled: false
  # At most 16.
  replicaCount: 1
  # The placement of the voters does not apply to learners.
  affinity: {}
  nodeSelector: {}
  tolerations: []
  topologySpreadConstraints: []
  # Default: those of the voters.
  resources: {}
  # PreferClose sends clients to a learner in their zone.
  trafficDistribution: ""

auth:
  rbac:
    # Turn on authentication, with the user root.
    create: true
    # Default: generated.
    rootPassword: ""
    existingSecret: ""
    # Default: etcd-root-password.
    existingSecretPasswordKey: ""
  token:
    enabled: true
    # simple or jwt. Default: jwt if there is an existingSecret or the running members use it.
    # (Bitnami: jwt)
    type: ""
    privateKey:
      filename: jwt-token.pem
      # Default: a generated key.
      existingSecret: ""
    # These two are for jwt.
    signMethod: RS256
    ttl: 10m
  client:
    # TLS for clients. Certificates are in existingSecret, created by the server (useAutoTLS), or
    # else generated as `tls` says.
    secureTransport: false
    useAutoTLS: false
    existingSecret: ""
    # Require certificates from clients.
    enableAuthentication: false
    certFilename: cert.pem
    certKeyFilename: key.pem
    # If set, clients need a certificate of this CA, also without enableAuthentication.
    # Default: ca.crt if enableAuthentication is true.
    caFilename: ""
  peer:
    # The same between members. With generated certificates, members always check each other.
    # Default: true for a new release with authentication. An existing release keeps what it has.
    # `helm template` and Argo CD need true or false. (Bitnami: false)
    secureTransport: ""
    useAutoTLS: false
    existingSecret: ""
    enableAuthentication: false
    certFilename: cert.pem
    certKeyFilename: key.pem
    caFilename: ""

# Own value: generated certificates.
tls:
  # helm: generated once by the chart, valid for ten years, and between members for a hundred.
  # cert-manager: issued and renewed by it, where you have set secureTransport to true.
  generator: helm
  # Issuer of cert-manager. Default: a new one with its own CA for clients and for peers.
  issuer:
    name: ""
    kind: Issuer
  # Further names of the servers, for example that of a load balancer.
  dnsNames: []

autoCompactionMode: ""
autoCompactionRetention: ""
# Own value: the rules of --quota-file, such as `- { prefix: /app/, bytes: 500MB }`. The first rule
# restarts the pods. Later changes reach them within about a minute.
quotas: []
initialClusterToken: etcd-cluster-k8s
# new: pods form a cluster if all of them are empty. existing: they wait for a member with data.
# Default: existing after an upgrade of a running cluster with volumes, otherwise new.
# With backup.initialUrl and no own command, empty pods restore the backup in either state.
initialClusterState: ""
logLevel: info
# Further options, with the names of etcd's config file, such as `quota-backend-bytes: 4294967296`.
configuration: ""
extraEnvVars: []
extraEnvVarsCM: ""
extraEnvVarsSecret: ""
# Replaces the command of the chart, which is what enables authentication and healing.
command: []
# Without command: further flags of the server.
args: []
# Mount the password as a file only, not also as a variable.
usePasswordFiles: true

diagnosticMode:
  # Start the pods without the server, to repair data.
  enabled: false
  command: [sleep]
  args: [infinity]

updateStrategy:
  type: RollingUpdate
podManagementPolicy: Parallel
# Own value: pause of an update after each pod, in which DNS caches learn the pod's new address.
minReadySeconds: 30
automountServiceAccountToken: false
hostAliases: []
lifecycleHooks: {}
containerPorts:
  client: 2379
  peer: 2380
  # Metrics and probes, without TLS.
  metrics: 9090
podSecurityContext:
  enabled: true
  fsGroupChangePolicy: OnRootMismatch
  sysctls: []
  supplementalGroups: []
  fsGroup: 1001
containerSecurityContext:
  enabled: true
  seLinuxOptions: {}
  runAsUser: 1001
  runAsGroup: 1001
  runAsNonRoot: true
  privileged: false
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
  seccompProfile:
    type: RuntimeDefault
# Requested CPU and memory: nano, micro, small, medium, large, xlarge, 2xlarge or none. There are no
# limits: they slow down a member, or kill it. Ignored if resources is set.
resourcesPreset: micro
resources: {}

livenessProbe:
  enabled: true
  initialDelaySeconds: 0
  periodSeconds: 10
  timeoutSeconds: 5
  successThreshold: 1
  failureThreshold: 6
readinessProbe:
  enabled: true
  initialDelaySeconds: 0
  periodSeconds: 5
  timeoutSeconds: 5
  successThreshold: 1
  failureThreshold: 3
# Time to join the cluster and to read the data: an hour.
startupProbe:
  enabled: true
  initialDelaySeconds: 0
  periodSeconds: 5
  timeoutSeconds: 5
  successThreshold: 1
  failureThreshold: 720
customLivenessProbe: {}
customReadinessProbe: {}
customStartupProbe: {}

extraVolumes: []
extraVolumeMounts: []
extraVolumeClaimTemplates: []
initContainers: []
sidecars: []
podAnnotations: {}
podLabels: {}

# soft or hard: members on the same node, on different nodes, or on nodes with a label.
podAffinityPreset: ""
podAntiAffinityPreset: soft
nodeAffinityPreset:
  type: ""
  key: ""
  values: []
# Replaces the presets.
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
terminationGracePeriodSeconds: ""
schedulerName: ""
priorityClassName: ""
runtimeClassName: ""
shareProcessNamespace: false
persistentVolumeClaimRetentionPolicy:
  enabled: false
  whenScaled: Retain
  whenDeleted: Retain

service:
  enabled: true
  type: ClusterIP
  clusterIP: ""
  ports:
    client: 2379
    metrics: 9090
  nodePorts:
    client: ""
    metrics: ""
  clientPortNameOverride: ""
  metricsPortNameOverride: ""
  loadBalancerIP: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  externalIPs: []
  externalTrafficPolicy: Cluster
  extraPorts: []
  annotations: {}
  sessionAffinity: None
  sessionAffinityConfig: {}
  headless:
    annotations: {}

persistence:
  enabled: true
  # "-" turns dynamic provisioning off.
  storageClass: ""
  annotations: {}
  labels: {}
  accessModes: [ReadWriteOnce]
  size: 8Gi
  selector: {}
volumePermissions:
  # Change the owner of the volume before the start. Requires root.
  enabled: false
  resources: {}

networkPolicy:
  enabled: true
  # Accept clients without the label NAME-client=true.
  allowExternal: true
  allowExternalEgress: true
  extraIngress: []
  extraEgress: []
  ingressNSMatchLabels: {}
  ingressNSPodMatchLabels: {}

metrics:
  enabled: false
  # Metrics always have a port of their own. This adds it to a service that is open to the outside.
  useSeparateEndpoint: false
  podAnnotations:
    prometheus.io/scrape: "true"
    prometheus.io/port: "{{ .Values.containerPorts.metrics }}"
  # For the Prometheus operator.
  podMonitor:
    enabled: false
    namespace: ""
    interval: 30s
    scrapeTimeout: 30s
    additionalLabels: {}
    relabelings: []
    # https: read the metrics at the port for clients, with tlsConfig. Also for serviceMonitor.
    scheme: http
    tlsConfig: {}
  # Own value: an alternative to podMonitor.
  serviceMonitor:
    enabled: false
    namespace: ""
    interval: 30s
    scrapeTimeout: 30s
    additionalLabels: {}
    relabelings: []
  prometheusRule:
    enabled: false
    namespace: ""
    additionalLabels: {}
    # Default: those of files/alerts.yaml.
    rules: []
    # Own value: the address of the directory docs, for the links from alerts to their remedies.
    manualUrl: file:///usr/share/doc/pintle/docs
  # Own value: a ConfigMap with the dashboard, for the sidecar of Grafana's chart.
  dashboard:
    enabled: false
    namespace: ""
    # Default: grafana_dashboard: "1"
    labels: {}

# Form the new cluster from a snapshot.
startFromSnapshot:
  enabled: false
  # Default: the claim of disasterRecovery.
  existingClaim: ""
  snapshotFilename: ""

# Continuous backups. Set the other backup-* options in `configuration`.
backup:
  # Such as s3://BUCKET/PATH.
  urls: []
  # A backup whose newest state is restored whenever all pods start without data.
  initialUrl: ""
  # A secret whose keys are variables, such as AWS_ACCESS_KEY_ID.
  credentialsSecret: ""
  # A secret with the file of --backup-key-file. Without one, backups are not encrypted.
  keySecret: ""
  keyFilename: backup.key

# Save snapshots on a schedule. They are restored with startFromSnapshot only, never by themselves.
disasterRecovery:
  enabled: false
  cronjob:
    schedule: "*/30 * * * *"
    historyLimit: 1
    # Number of snapshots to keep. (Bitnami: 1)
    snapshotHistoryLimit: 48
    snapshotsDir: /snapshots
    podAnnotations: {}
    podLabels: {}
    resources: {}
    nodeSelector: {}
    tolerations: []
    serviceAccountName: ""
    command: []
  pvc:
    existingClaim: ""
    size: 8Gi
    storageClassName: ""
    # Own value.
    accessModes: [ReadWriteOnce]
    subPath: ""

# Give free space back to the file system on a schedule. Otherwise, the server uses it again.
defrag:
  enabled: false
  cronjob:
    schedule: "0 0 * * *"
    suspend: false
    successfulJobsHistoryLimit: 1
    failedJobsHistoryLimit: 1
    podAnnotations: {}
    podLabels: {}
    resources: {}
    nodeSelector: {}
    tolerations: []
    serviceAccountName: ""
    command: []
    args: []

serviceAccount:
  create: true
  name: ""
  automountServiceAccountToken: false
  annotations: {}
  labels: {}

# The job that removes members from the cluster before a scale-down, also by a rollback.
preUpgradeJob:
  enabled: true
  annotations: {}
  podAnnotations: {}
  podLabels: {}
  resources: {}

pdb:
  create: true
  # Default: the majority of the members.
  minAvailable: ""
  maxUnavailable: ""
