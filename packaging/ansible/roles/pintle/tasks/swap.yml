---
# Leads one host to pintle_goal. The cluster has changed since the first play, so it plans anew.
- name: Plan the swap
  ansible.builtin.import_tasks: plan.yml

# This covers the previous swap, also if that was in a run which was interrupted.
- name: Check that the members have the same data
  ansible.builtin.include_tasks: compare.yml
  when: pintle_goal == 'try' and pintle_plan.steps.restart

- name: Take the steps
  ansible.builtin.include_tasks: steps.yml
  when: pintle_plan.steps.restart or pintle_plan.steps.release
