---
# Sets pintle_plan to the steps that lead this host to pintle_goal.
- name: Ask for the steps
  ansible.builtin.import_tasks: ask.yml
  vars:
    pintle_arguments: "{{ ['takeover', 'plan', pintle_goal] + pintle_plan_flags + pintle_more_flags | default([]) }}"

- name: Note the steps
  ansible.builtin.set_fact:
    pintle_plan: "{{ pintle_answer }}"
