apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: { advertiseAddress: 198.18.0.1 }
nodeRegistration:
  name: node0
  taints: []
  criSocket: unix:///run/containerd/containerd.sock
  imagePullPolicy: Never
patches: { directory: /etc/kubernetes/patches }
# kube-proxy and CoreDNS run as processes.
skipPhases: [preflight, addon]
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: { KubeletInUserNamespace: true }
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: [none]
failSwapOn: false
localStorageCapacityIsolation: false
makeIPTablesUtilChains: false
imageGCHighThresholdPercent: 100
evictionHard: { nodefs.available: 0% }
volumePluginDir: /var/lib/flex
clusterDNS: [198.18.0.1]
---
# A scenario adds its settings to this last document.
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
imageRepository: localhost
encryptionAlgorithm: ECDSA-P256
networking: { serviceSubnet: 198.18.1.0/24 }
controllerManager:
  extraArgs: [{ name: flex-volume-plugin-dir, value: /var/lib/flex }]
