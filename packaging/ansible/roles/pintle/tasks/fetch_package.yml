---
- name: Create the directory for the package
  ansible.builtin.file:
    path: "{{ pintle_package_path | dirname }}"
    state: directory
    mode: "0755"
  register: pintle_cache

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ pintle_package | expanduser | realpath }}"
    dest: "{{ pintle_package_path }}"
    mode: "0644"
  when: pintle_package is not search('://')
  register: pintle_copy

- name: Download the package
  ansible.builtin.get_url:
    url: "{{ pintle_package }}"
    checksum: "{{ pintle_package_checksum }}"
    dest: "{{ pintle_package_path }}"
    mode: "0644"
  when: pintle_package is search('://') and not (ansible_check_mode and pintle_cache is changed)
  register: pintle_download

- name: Compare it with the installed one
  ansible.builtin.include_tasks: package.yml
  vars:
    pintle_only_looks: true
  when: not (ansible_check_mode and [pintle_cache, pintle_copy, pintle_download] | select('changed') | list != [])
