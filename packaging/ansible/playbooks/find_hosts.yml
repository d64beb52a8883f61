---
# Without hosts, Ansible would skip all plays and report success.
- name: Look for the hosts
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Stop without hosts
      ansible.builtin.assert:
        that: query('ansible.builtin.inventory_hostnames', pintle_hosts | default('etcd')) != []
        fail_msg: The inventory has no hosts in {{ pintle_hosts | default('etcd') }}. Name your group with -e pintle_hosts=GROUP.
        quiet: true
