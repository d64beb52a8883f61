---
- name: Let the cluster match the folder
  ansible.builtin.import_tasks: settle.yml
  run_once: true  # noqa: run-once[task]

- name: Send join, and what has had to wait
  ansible.builtin.import_tasks: deploy_again.yml

- name: Stop if the host still differs from the folder
  ansible.builtin.assert:
    that: not pintle_plan.restart and not pintle_plan.is_waiting
    fail_msg: "{{ ['These changes are left, so run the playbook again:'] + pintle_plan.changes }}"
    quiet: true

- name: Show the cluster's warnings
  run_once: true  # noqa: run-once[task]
  block:
    - name: Say that the folder has changed
      ansible.builtin.debug:
        msg: "{{ hostvars.localhost.pintle_cluster.changes }}"
      when: hostvars.localhost.pintle_cluster.changes != []

    - name: Ask for the status
      ansible.builtin.import_tasks: ask_folder.yml
      vars:
        pintle_arguments: [status]

    - name: Show the warnings
      ansible.builtin.debug:
        msg: "{{ pintle_finding_lines }}"
      when: pintle_findings != []
