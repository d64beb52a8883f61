---
# The host stops before it leaves the cluster, because a later run knows only of members.
- name: Wait until the member may stop
  ansible.builtin.import_tasks: ask_folder.yml
  vars:
    pintle_arguments: [restart, begin, "{{ pintle_host.id }}", "--wait={{ pintle_wait }}"]

- name: Look at the machine, which may be gone
  ansible.builtin.command:
    cmd: sh
    stdin: "{{ pintle_host.survey }}"
  no_log: true
  register: pintle_survey
  changed_when: false
  failed_when: false
  ignore_unreachable: true

- name: Say that the machine was not reached
  ansible.builtin.debug:
    msg: The service on {{ pintle_host.address }} was not stopped. If that machine still exists, run `systemctl disable --now pintle` there.
  when: pintle_survey.rc | default(1) != 0

- name: Stop the member, unless a successor has the address
  when: pintle_survey.rc | default(1) == 0
  block:
    - name: Ask whose files the machine has
      ansible.builtin.import_tasks: ask_folder.yml
      vars:
        pintle_arguments: [cert, plan, "{{ pintle_folder_path }}", "{{ pintle_host.name }}", --retired]
        pintle_input: "{{ pintle_survey.stdout }}"

    - name: Stop the member for good
      ansible.builtin.systemd_service:
        name: pintle
        state: stopped
        enabled: false
      when: pintle_answer.is_retired

- name: Wait until the others have a leader
  ansible.builtin.import_tasks: ask_folder.yml
  vars:
    pintle_arguments: [restart, end, "{{ (hostvars.localhost.pintle_cluster.hosts | last).name }}", "--wait={{ pintle_wait }}"]

- name: Remove the member
  ansible.builtin.import_tasks: ask_folder.yml
  vars:
    pintle_arguments: [member, remove, "{{ pintle_host.id }}", --command-timeout=30s]
    pintle_changes_cluster: true
