---
# The file of the program pintle on this machine, built for the hosts.
pintle_program: ""
# The service of systemd that runs etcd.
pintle_service: etcd
# The directory on each host for a copy of pintle and for the snapshot.
pintle_directory: /var/lib/pintle-trial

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
# The longest wait for a member, or for a hash.
pintle_wait: 5m

# Go on in spite of warnings.
pintle_accept_warnings: false
# Go on after a rehearsal with the verdict NOT PROVEN, as in a cluster without writes.
pintle_accept_unproven: false
# Restart members although the cluster pauses, because it has fewer than three voters.
pintle_accept_downtime: false
# End the trial. An etcd before 3.7 can then no longer return.
pintle_raise_version: false
