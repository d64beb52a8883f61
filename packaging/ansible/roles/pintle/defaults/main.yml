---
# For `deploy`

# The folder of `pintle init`, and the program, on this machine.
pintle_folder: ""
pintle_command: pintle
# A .deb or .rpm file on this machine, or its URL with a checksum such as sha256:SUM.
pintle_package: ""
pintle_package_checksum: ""
# Give up what was edited in /etc/etcd on a host.
pintle_overwrite_edits: false

# For `try` and `return`

# The file of the program pintle on this machine, built for the hosts.
pintle_program: ""
# The service of systemd that runs etcd.
pintle_service: etcd
# The directory on each host in which `pintle-trial` is created, for the snapshot and a copy of pintle.
pintle_directory: /var/lib

# The login of a user with the role root. The three files are on the hosts.
pintle_cacert: ""
pintle_cert: ""
pintle_key: ""
pintle_user: ""
pintle_password: ""

# `one` swaps a follower, and `all` swaps all members.
pintle_members: one
# The time in which the applications make the writes that the rehearsal replays.
pintle_rehearsal_seconds: 60

# Go on in spite of warnings.
pintle_accept_warnings: false
# Go on after a rehearsal with the verdict NOT PROVEN, as in a cluster without writes.
pintle_accept_unproven: false
# End the trial. An etcd before 3.7 can then no longer return.
pintle_raise_version: false

# For all playbooks

# The longest wait for a member, or for a hash.
pintle_wait: 5m
# Restart members although the cluster pauses, because it has fewer than three voters.
pintle_accept_downtime: false
