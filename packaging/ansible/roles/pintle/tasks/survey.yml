---
- name: Look at the host
  ansible.builtin.import_tasks: run_script.yml
  vars:
    pintle_purpose: looks at the host
    pintle_script: "{{ pintle_host.survey }}"
    pintle_is_survey: true
