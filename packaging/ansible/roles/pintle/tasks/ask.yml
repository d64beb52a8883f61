---
# Runs pintle with pintle_arguments, which sets pintle_answer. The password goes to standard input,
# because variables and arguments would show in the list of processes.
- name: Ask pintle {{ pintle_arguments[:2] | reject('match', '-') | join(' ') }}
  ansible.builtin.command:
    argv: "{{ [pintle_tool] + pintle_arguments + pintle_login | reject('match', '--[a-z]+=$') | list + ['--write-out=json'] }}"
    stdin: "{{ pintle_password }}"
    expand_argument_vars: false
  no_log: "{{ pintle_password | string | length > 0 }}"
  register: pintle_reply
  check_mode: false
  changed_when: false
  failed_when: false

- name: Stop at an error
  ansible.builtin.assert:
    that: pintle_reply.rc | default(1) == 0 or 'verdict' in pintle_answer
    fail_msg: "{{ pintle_finding_lines + pintle_reply.stderr_lines | default([]) or [pintle_reply.msg | default('')] }}"
    quiet: true
