---
- name: Plan the swap
  ansible.builtin.import_tasks: plan.yml

- name: Look at the conditions of a return
  ansible.builtin.include_tasks: warnings.yml
  when: pintle_goal == 'return'

- name: Put the hosts in order, with the leader last
  ansible.builtin.add_host:
    name: "{{ item }}"
    groups: pintle_order
  loop: "{{ pintle_ranked if pintle_members == 'all' or pintle_goal == 'return' else pintle_ranked[:1] }}"
  vars:
    pintle_ranked: >-
      {{ ansible_play_hosts | map('extract', hostvars, ['pintle_plan', 'rank']) | zip(ansible_play_hosts)
         | sort | map('last') | list }}
  changed_when: false

- name: Prepare the swap
  when: inventory_hostname in groups.pintle_order and pintle_plan.steps.restart
  block:
    - name: Check the cluster and the options
      ansible.builtin.include_tasks: rehearse.yml
      when: pintle_goal == 'try'

    - name: Show the steps that a real run would take
      ansible.builtin.debug:
        msg: "{{ pintle_plan.steps }}"
      when: ansible_check_mode
      changed_when: true

- name: Show that a real run would raise the version
  ansible.builtin.debug:
    msg: The member restarts without ETCD_MAX_CLUSTER_VERSION. An etcd before 3.7 can then no longer return.
  when:
    - ansible_check_mode and pintle_goal == 'try' and pintle_raise_version | bool
    - pintle_plan.steps.hold is not none or pintle_plan.holds != ''
  changed_when: true
