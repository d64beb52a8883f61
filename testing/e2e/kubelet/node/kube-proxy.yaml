apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
nftables: { masqueradeAll: true }
clientConnection: { kubeconfig: /etc/kubernetes/admin.conf }
# With these values, it leaves the settings of the kernel alone.
conntrack: { maxPerCore: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s }
