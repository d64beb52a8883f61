---
# Runs pintle on this machine, with pintle_arguments and the folder's login. That sets pintle_answer.
# With pintle_input, both the input and the answer have the keys of a host.
- name: Ask pintle {{ pintle_arguments[:2] | join(' ') }}
  ansible.builtin.command:
    argv: "{{ pintle_without_variables + [pintle_command] + pintle_arguments + ['--write-out=json'] }}"
    stdin: "{{ pintle_input | default('') }}"
    expand_argument_vars: false
  environment: "{{ hostvars.localhost.pintle_cluster.variables | default({}) }}"
  delegate_to: localhost
  become: false
  vars:
    ansible_become: false
  no_log: "{{ pintle_input is defined }}"
  register: pintle_reply
  check_mode: false
  changed_when: pintle_changes_cluster | default(false) and pintle_answer.changes | default(none) != []
  failed_when: false

- name: Stop at an error
  ansible.builtin.import_tasks: stop_at_error.yml
