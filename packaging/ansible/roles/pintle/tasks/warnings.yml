---
- name: Stop at a warning
  ansible.builtin.assert:
    that: pintle_findings == [] or pintle_accept_warnings | bool
    fail_msg: "{{ pintle_finding_lines + ['This member was not swapped. To go on anyway, set pintle_accept_warnings=true.'] }}"
    quiet: true
