# The settings of the member $NAME. `pintle help options` explains all of them.
name: "$NAME"
data-dir: /var/lib/etcd/cluster

# The addresses at which clients and the other members reach this one.
advertise-client-urls: https://$HOST:2379
initial-advertise-peer-urls: https://$HOST:2380
# If that is no address of this machine itself, as behind NAT, listen on 0.0.0.0.
listen-client-urls: https://$LISTEN:2379
listen-peer-urls: https://$LISTEN:2380
# Metrics and health checks, without TLS.
listen-metrics-urls: http://$LISTEN:2381

# Clients and members have separate authorities, so that no client can pose as a member.
client-transport-security:
  cert-file: /etc/etcd/pki/server.crt
  key-file: /etc/etcd/pki/server.key
  trusted-ca-file: /etc/etcd/pki/ca.crt
  client-cert-auth: true
peer-transport-security:
  cert-file: /etc/etcd/pki/peer.crt
  key-file: /etc/etcd/pki/peer.key
  trusted-ca-file: /etc/etcd/pki/peer-ca.crt
  client-cert-auth: true
# The certificates that `pintle cert revoke` has withdrawn. etcd reads these two keys too.
ClientTLSInfo: {CRLFile: /etc/etcd/pki/revoked.crl}
PeerTLSInfo: {CRLFile: /etc/etcd/pki/revoked.crl}

# Old versions of keys are deleted after this time. For Kubernetes, which does that itself, set "0".
auto-compaction-retention: 1h

# For backups, name a bucket or a directory on another machine. In both lines, remove the # and
# the space after it.
# backup-url: file:///mnt/backups/etcd
# backup-key-file: /etc/etcd/pki/backup.key

# A member that has lost its data gets a new copy from the others, as the user in join.crt.
auto-rejoin: $REJOIN
join-cert: /etc/etcd/pki/join.crt
join-key: /etc/etcd/pki/join.key
join-cacert: /etc/etcd/pki/ca.crt

# The cluster of this member while it has no data. With `join`, it never forms a new one.
