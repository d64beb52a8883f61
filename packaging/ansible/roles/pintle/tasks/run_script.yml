---
# Runs pintle_script, which comes from pintle. It has keys of the host, or prints them.
- name: Run the script that {{ pintle_purpose }}
  ansible.builtin.command:
    cmd: sh
    stdin: "{{ pintle_script }}"
  no_log: true
  register: pintle_reply
  check_mode: "{{ ansible_check_mode and not pintle_is_survey | default(false) }}"
  changed_when: not pintle_is_survey | default(false)
  failed_when: false

- name: Stop at an error
  ansible.builtin.import_tasks: stop_at_error.yml
