---
# Runs pintle with pintle_arguments, which sets pintle_answer. The password goes to standard input,
# because variables and arguments would show in the list of processes.
- name: Ask pintle {{ pintle_arguments[:2] | reject('match', '-') | join(' ') }}
  ansible.builtin.command:
    argv: >-
      {{ pintle_without_variables + ['-uETCDCTL_ENDPOINTS', '-uETCDCTL_CACERT', '-uETCDCTL_CERT', '-uETCDCTL_KEY']
         + [pintle_tool] + pintle_arguments + ['--write-out=json']
         + pintle_login | reject('match', '--[a-z]+=$') | list }}
    stdin: "{{ pintle_password }}"
    expand_argument_vars: false
  no_log: "{{ pintle_password | string | length > 0 }}"
  register: pintle_reply
  check_mode: false
  changed_when: false
  failed_when: false

- name: Stop at an error
  ansible.builtin.import_tasks: stop_at_error.yml
