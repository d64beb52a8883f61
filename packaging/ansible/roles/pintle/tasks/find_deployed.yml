---
- name: Check the variables
  ansible.builtin.assert:
    that:
      - pintle_folder != ''
      - pintle_package is not search('://') or pintle_package_checksum != ''
    fail_msg: Set pintle_folder to the folder of `pintle init`. A URL in pintle_package needs pintle_package_checksum.
    quiet: true

- name: Ask for the hosts
  ansible.builtin.import_tasks: ask_folder.yml
  vars:
    pintle_arguments: [cert, hosts, "{{ pintle_folder_path }}", "--note-changes={{ not ansible_check_mode }}"]
    pintle_changes_cluster: true

- name: Note the hosts
  ansible.builtin.set_fact:
    pintle_cluster: "{{ pintle_answer }}"

- name: Add the hosts, with the leader last
  ansible.builtin.add_host:
    name: "{{ item.name }}"
    groups: pintle_deployed
    ansible_host: "{{ omit if item.name in groups.all else item.address }}"
    pintle_host: "{{ item }}"
  loop: "{{ pintle_cluster.hosts }}"
  loop_control:
    label: "{{ item.name }}"
  changed_when: false

- name: Add the retired hosts that are still members
  ansible.builtin.add_host:
    name: "{{ 'retired-' ~ item.name if item.name in groups.pintle_deployed else item.name }}"
    groups: pintle_retired
    ansible_host: "{{ omit if item.name in groups.all | difference(groups.pintle_deployed) else item.address }}"
    pintle_host: "{{ item }}"
  loop: "{{ pintle_cluster.retired }}"
  loop_control:
    label: "{{ item.name }}"
  changed_when: false
