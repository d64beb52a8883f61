---
# Without hosts, Ansible would skip all plays and report success. --limit can leave out localhost.
- name: Look for the hosts
  hosts: all:localhost
  gather_facts: false
  strategy: linear
  any_errors_fatal: true
  tasks:
    - name: Stop without hosts
      ansible.builtin.assert:
        that: query('ansible.builtin.inventory_hostnames', pintle_hosts | default('etcd')) | intersect(ansible_play_hosts_all) != []
        fail_msg: The run has no hosts in {{ pintle_hosts | default('etcd') }}. Name your group with -e pintle_hosts=GROUP.
        quiet: true
      run_once: true  # noqa: run-once[task]
