# Sample config file. The service of the packages reads it from /etc/etcd/etcd.conf.yml; otherwise,
# run `pintle --config-file FILE`. As it is, it gives one member on localhost, with the service's
# default data directory.
#
# A config file replaces ALL flags and variables, except for ETCD_MAX_CLUSTER_VERSION.
# If the member already has settings in
# /etc/default/etcd or /etc/etcd/etcd.conf, copy them here first, above all ETCD_DATA_DIR.
# `pintle --check-config --config-file FILE` checks the file; `pintle help options` lists all keys.
#
# To use an example below, remove the "#" before it.

# With a directory that has no data, the member starts empty.
data-dir: /var/lib/etcd/default

# Unique in the cluster. Default: "default"; without this file, the service uses the host name.
#name: m1

# Addresses for clients. Default: http://localhost:2379.
#listen-client-urls: https://10.0.0.1:2379,https://127.0.0.1:2379
#advertise-client-urls: https://10.0.0.1:2379

# Addresses for other members. Default: http://localhost:2380.
#listen-peer-urls: https://10.0.0.1:2380
#initial-advertise-peer-urls: https://10.0.0.1:2380

# Used only by a member without data. The state is "existing" after `etcdctl member add`.
#initial-cluster: m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380,m3=https://10.0.0.3:2380
#initial-cluster-token: production
#initial-cluster-state: new

# TLS for https URLs. With trusted-ca-file, clients need a certificate of that CA.
#client-transport-security:
#  cert-file: /etc/etcd/pki/server.crt
#  key-file: /etc/etcd/pki/server.key
#  trusted-ca-file: /etc/etcd/pki/ca.crt
#  client-cert-auth: true
#peer-transport-security:
#  cert-file: /etc/etcd/pki/peer.crt
#  key-file: /etc/etcd/pki/peer.key
#  trusted-ca-file: /etc/etcd/pki/peer-ca.crt
#  client-cert-auth: true

# Size of the data at which writes are refused. Default: 2 GiB.
#quota-backend-bytes: 8589934592

# Deletes old revisions. Default: they stay until a client compacts, as Kubernetes does.
#auto-compaction-mode: periodic
#auto-compaction-retention: 24h

# Continuous backups to directories or buckets, whose credentials come from the environment.
#backup-url: file:///mnt/backups/etcd
# Each moment of this time can be restored. Default: 7 days.
#backup-retention: 7d
# Encrypts them. Create it with `openssl rand -hex 32`, and keep a copy elsewhere.
#backup-key-file: /etc/etcd/backup.key

# A web console at /console on the client URLs, and the permission to change keys with it.
#enable-console: true
#console-allow-writes: true

# A separate address for /metrics, /health, /livez and /readyz.
#listen-metrics-urls: http://127.0.0.1:2381

# debug, info, warn or error. Default: info.
#log-level: warn
