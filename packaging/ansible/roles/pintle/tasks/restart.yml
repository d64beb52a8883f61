---
# The files come first, because the package starts or restarts the member.
- name: Send the settings
  ansible.builtin.include_tasks: run_script.yml
  vars:
    pintle_purpose: checks and replaces the settings
    pintle_script: "{{ pintle_plan.before_restart }}"
  when: pintle_plan.before_restart is not none

- name: Install the package
  ansible.builtin.include_tasks: package.yml
  vars:
    pintle_only_looks: false
  when: pintle_package_is_due | default(false)

- name: Let the member start at each boot
  ansible.builtin.systemd_service:
    name: pintle
    enabled: true
  register: pintle_unit

# A member that did not serve may need the next host for a quorum, so nothing waits for it.
- name: Restart the member, unless the package has done that
  ansible.builtin.systemd_service:
    name: pintle
    state: "{{ 'restarted' if pintle_plan.process != 0 and pintle_unit.status.MainPID | int == pintle_plan.process else 'started' }}"
    no_block: "{{ not pintle_serves }}"

- name: Record its settings
  ansible.builtin.include_tasks: run_script.yml
  vars:
    pintle_purpose: records the settings in use
    pintle_script: "{{ pintle_plan.after_restart }}"
  when: pintle_plan.after_restart is not none
