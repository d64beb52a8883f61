---
# Installs the package, or with pintle_only_looks finds out whether that would change the host.
- name: "{{ 'Look at' if pintle_only_looks else 'Install' }} the package for Debian"  # noqa: name[template]
  ansible.builtin.apt:
    deb: "{{ pintle_package_path }}"
    allow_downgrade: true
  when: pintle_package_path.endswith('.deb')
  check_mode: "{{ pintle_only_looks }}"
  register: pintle_deb

- name: "{{ 'Look at' if pintle_only_looks else 'Install' }} the package for RPM"  # noqa: name[template]
  ansible.builtin.dnf:
    name: "{{ pintle_package_path }}"
    allow_downgrade: true
    disable_gpg_check: true
  when: pintle_package_path.endswith('.rpm')
  check_mode: "{{ pintle_only_looks }}"
  register: pintle_rpm

- name: Note whether the package is due
  ansible.builtin.set_fact:
    pintle_package_is_due: "{{ pintle_deb is changed or pintle_rpm is changed }}"
