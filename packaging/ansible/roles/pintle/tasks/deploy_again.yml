---
- name: Look at the host again
  ansible.builtin.import_tasks: survey.yml

- name: Compare it with the folder
  ansible.builtin.import_tasks: compare_host.yml

- name: Make the changes that stop no member
  ansible.builtin.import_tasks: send.yml
