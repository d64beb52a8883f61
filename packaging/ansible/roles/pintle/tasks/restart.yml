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
    state: "{{ 'started' if pintle_plan.process == 0 or pintle_has_restarted else 'restarted' }}"
    no_block: "{{ not pintle_serves }}"
  vars:
    pintle_has_restarted: "{{ pintle_package_is_due | default(false) and pintle_unit.status.MainPID | int != pintle_plan.process }}"

- name: Note that the package is installed
  ansible.builtin.set_fact:
    pintle_package_is_due: false

- name: Record the restart
  ansible.builtin.include_tasks: run_script.yml
  vars:
    pintle_purpose: records the restart
    pintle_script: "{{ pintle_plan.after_restart }}"
  when: pintle_plan.after_restart is not none
