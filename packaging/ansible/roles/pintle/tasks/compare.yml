---
- name: Wait until all members serve
  ansible.builtin.import_tasks: ask.yml
  vars:
    pintle_arguments: [restart, wait, "{{ pintle_endpoints }}", "--wait={{ pintle_wait }}"]

- name: Compare their hashes
  ansible.builtin.import_tasks: ask.yml
  vars:
    pintle_arguments: [diagnose, --skip-keys, "{{ pintle_endpoints }}", "--command-timeout={{ pintle_wait }}"]
