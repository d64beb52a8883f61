---
# Kubespray and Autobase pin their own version, in whose environment this collection must work.
requires_ansible: ">=2.18.0"
