---
- name: Look at the host
  ansible.builtin.import_tasks: survey.yml

- name: Compare it with the folder
  ansible.builtin.import_tasks: compare_host.yml

- name: Stop without a program
  ansible.builtin.assert:
    that: pintle_plan.has_package or pintle_package != ''
    fail_msg: This host has no pintle yet. Name the package in pintle_package.
    quiet: true

- name: Bring the package to the host
  ansible.builtin.include_tasks: fetch_package.yml
  when: pintle_package != ''

# A new host may need the address of a retired one, so it waits for that to leave.
- name: Make the changes that stop no member
  ansible.builtin.include_tasks: send.yml
  when: not ansible_check_mode and not (pintle_plan.is_new and 'pintle_retired' in groups)
