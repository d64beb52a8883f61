---
# Makes the changes that stop no member of the cluster.
- name: Send the files
  ansible.builtin.include_tasks: run_script.yml
  vars:
    pintle_purpose: replaces the files
    pintle_script: "{{ pintle_plan.at_once }}"
  when: pintle_plan.at_once is not none

- name: Start the member
  ansible.builtin.include_tasks: restart.yml
  when: not pintle_plan.is_member and (pintle_plan.restart or (pintle_package_is_due | default(false) and not pintle_plan.is_waiting))
  vars:
    pintle_serves: false
