---
- name: Look for the hosts
  ansible.builtin.import_playbook: pintle.etcd.find_hosts

# A host that fails here keeps no other from mending its member.
- name: Start stopped members, and check the way back
  hosts: "{{ pintle_hosts | default('etcd') }}"
  gather_facts: false
  become: true
  strategy: linear
  tasks:
    - name: Run the tasks of begin.yml
      ansible.builtin.include_role:
        name: pintle.etcd.pintle
        tasks_from: begin
      vars:
        pintle_goal: return

- name: Swap one member after the other
  hosts: pintle_order
  gather_facts: false
  become: true
  strategy: linear
  serial: 1
  tasks:
    - name: Run the tasks of swap.yml
      ansible.builtin.include_role:
        name: pintle.etcd.pintle
        tasks_from: swap
      vars:
        pintle_goal: return
      when: not ansible_check_mode

- name: Report
  hosts: pintle_order[-1]
  gather_facts: false
  become: true
  strategy: linear
  tasks:
    - name: Run the tasks of report.yml
      ansible.builtin.include_role:
        name: pintle.etcd.pintle
        tasks_from: report
      when: not ansible_check_mode
