---
# Takes the steps of pintle_plan. Whichever program the service finds after any of these tasks, the
# way back is open: the old etcd is kept and the version is held before pintle is installed.
- name: Store what only the process shows, in case it does not start again
  ansible.builtin.copy:
    content: "{{ pintle_plan.member | to_nice_json }}\n"
    dest: "{{ pintle_files }}/{{ pintle_service }}.json"
    mode: "0600"
  when: pintle_plan.process is not none and pintle_plan.steps.restart

- name: Keep the old etcd
  ansible.builtin.copy:
    src: "{{ pintle_plan.member.program }}"
    dest: "{{ pintle_plan.steps.keep }}"
    remote_src: true
    mode: "0755"
  when: pintle_plan.steps.keep is not none

- name: Hold the cluster's version
  when: pintle_plan.steps.hold is not none
  block:
    - name: Create the directory for variables of the service
      ansible.builtin.file:
        path: "{{ pintle_hold_file | dirname }}"
        state: directory
        mode: "0755"

    - name: Give the service the variable
      ansible.builtin.copy:
        content: |
          [Service]
          Environment=ETCD_MAX_CLUSTER_VERSION={{ pintle_plan.steps.hold }}
        dest: "{{ pintle_hold_file }}"
        mode: "0644"

    - name: Let systemd read it
      ansible.builtin.systemd_service:
        name: "{{ pintle_service }}"
        daemon_reload: true
      register: pintle_unit

    - name: Stop unless the variable will reach the member
      ansible.builtin.assert:
        that:
          - ('ETCD_MAX_CLUSTER_VERSION=' ~ pintle_plan.steps.hold) in pintle_unit.status.Environment | default('')
          - "'ETCD_MAX_CLUSTER_VERSION' not in pintle_unit.status.UnsetEnvironment | default('')"
        fail_msg: Another file of the service removes ETCD_MAX_CLUSTER_VERSION. See `systemctl cat {{ pintle_service }}`.
        quiet: true
      when: not ansible_check_mode

- name: Replace the program
  ansible.builtin.copy:
    src: "{{ pintle_plan.steps.install }}"
    dest: "{{ pintle_plan.member.program }}"
    remote_src: true
    mode: "0755"
  when: pintle_plan.steps.install is not none and not ansible_check_mode

- name: Remove the variable that holds the version
  ansible.builtin.file:
    path: "{{ pintle_hold_file }}"
    state: absent
  when: pintle_plan.steps.release

- name: Let systemd see that
  ansible.builtin.systemd_service:
    daemon_reload: true
  when: pintle_plan.steps.release

- name: Wait until the member may stop
  ansible.builtin.import_tasks: ask.yml
  vars:
    pintle_arguments: "{{ ['restart', 'begin', pintle_plan.member.name, pintle_endpoints] + pintle_restart_flags }}"
  when: pintle_plan.process is not none and pintle_plan.steps.restart

# A member that did not serve may need the next host for a quorum, so nothing waits for it.
- name: Restart the member
  ansible.builtin.systemd_service:
    name: "{{ pintle_service }}"
    state: "{{ 'restarted' if pintle_plan.process is not none else 'started' }}"
    no_block: "{{ not pintle_answer.serves | default(false) }}"
  when: pintle_plan.steps.restart

- name: See that the swap has worked
  ansible.builtin.include_tasks: verify.yml
  when: pintle_answer.serves | default(false)
