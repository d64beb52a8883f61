---
- name: Refuse a part of the hosts
  hosts: all:localhost
  gather_facts: false
  strategy: linear
  any_errors_fatal: true
  tasks:
    - name: Stop at --limit
      ansible.builtin.assert:
        that: ansible_limit is not defined
        fail_msg: The playbook needs all hosts of the folder, so leave out --limit.
        quiet: true
      run_once: true  # noqa: run-once[task]

- name: Read the folder
  hosts: localhost
  gather_facts: false
  strategy: linear
  tasks:
    - name: Run the tasks of find_deployed.yml
      ansible.builtin.include_role:
        name: pintle.etcd.pintle
        tasks_from: find_deployed

- name: Send the files, and start the stopped members
  hosts: pintle_deployed
  gather_facts: false
  become: true
  strategy: linear
  tasks:
    - name: Run the tasks of deploy_begin.yml
      ansible.builtin.include_role:
        name: pintle.etcd.pintle
        tasks_from: deploy_begin

- name: Take the retired hosts out of the cluster
  hosts: "{{ groups.pintle_retired | default('localhost:!localhost') }}"
  gather_facts: false
  become: true
  strategy: linear
  serial: 1
  tasks:
    - name: Run the tasks of retire.yml
      ansible.builtin.include_role:
        name: pintle.etcd.pintle
        tasks_from: retire
      when: not ansible_check_mode

- name: Send what has waited for them
  hosts: pintle_deployed
  gather_facts: false
  become: true
  strategy: linear
  tasks:
    - name: Run the tasks of deploy_again.yml
      ansible.builtin.include_role:
        name: pintle.etcd.pintle
        tasks_from: deploy_again
      when: not ansible_check_mode and 'pintle_retired' in groups

- name: Restart one member after the other
  hosts: pintle_deployed
  gather_facts: false
  become: true
  strategy: linear
  serial: 1
  tasks:
    - name: Run the tasks of deploy_restart.yml
      ansible.builtin.include_role:
        name: pintle.etcd.pintle
        tasks_from: deploy_restart
      when: not ansible_check_mode and pintle_plan.is_member and (pintle_plan.restart or pintle_package_is_due | default(false))

- name: Finish the cluster
  hosts: pintle_deployed
  gather_facts: false
  become: true
  strategy: linear
  tasks:
    - name: Run the tasks of deploy_end.yml
      ansible.builtin.include_role:
        name: pintle.etcd.pintle
        tasks_from: deploy_end
      when: not ansible_check_mode
