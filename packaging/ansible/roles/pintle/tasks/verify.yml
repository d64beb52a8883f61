---
- name: Wait until the member serves
  ansible.builtin.import_tasks: ask.yml
  vars:
    pintle_arguments: [restart, end, "{{ pintle_plan.member.name }}", "{{ pintle_endpoints }}", "--wait={{ pintle_wait }}"]

- name: Note the version that it must hold
  ansible.builtin.set_fact:
    pintle_hold: "{{ pintle_plan.steps.hold }}"

- name: Plan once more
  ansible.builtin.import_tasks: plan.yml

- name: Stop if a step has had no effect
  ansible.builtin.assert:
    that: not pintle_plan.steps.restart and (not pintle_hold or pintle_plan.holds == pintle_hold | string)
    fail_msg: >-
      The restart has had no effect. Does something else install the program, or set max-cluster-version?
      See `systemctl cat {{ pintle_service }}`.
    quiet: true
