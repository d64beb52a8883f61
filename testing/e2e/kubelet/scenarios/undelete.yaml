apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: databases.example.com }
spec:
  group: example.com
  scope: Namespaced
  names: { kind: Database, plural: databases }
  versions:
    - { name: v1, served: true, storage: true, schema: { openAPIV3Schema: { type: object } } }
---
apiVersion: example.com/v1
kind: Database
metadata: { name: orders }
---
apiVersion: v1
kind: Secret
metadata: { name: password }
stringData: { ETCD_NAME: open-sesame }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: files }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
---
apiVersion: v1
kind: Service
metadata: { name: web }
spec: { selector: { app: web }, ports: [port: 2379] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web } }
    spec:
      securityContext: { fsGroup: 1001 }
      volumes: [{ name: files, persistentVolumeClaim: { claimName: files } }]
      containers:
        - name: web
          image: registry.example.com/pintle:next
          args: [etcd]
          envFrom: [secretRef: { name: password }]
          volumeMounts: [{ name: files, mountPath: /bitnami/etcd }]
---
apiVersion: v1
kind: Pod
metadata: { name: bare }
spec:
  containers: [{ name: bare, image: 'registry.example.com/pintle:next', args: [etcd] }]
