---
- name: Check that the members have the same data
  ansible.builtin.import_tasks: compare.yml

- name: Show the warnings
  ansible.builtin.debug:
    msg: "{{ pintle_finding_lines }}"
  when: pintle_findings != []

- name: Ask for the status
  ansible.builtin.import_tasks: ask.yml
  vars:
    pintle_arguments: [status, "{{ pintle_endpoints }}"]

- name: Show the result
  ansible.builtin.debug:
    msg:
      programs: "{{ pintle_answer.members | items2dict(key_name='name', value_name='program') }}"
      return_to_etcd: "{{ pintle_answer.return_to_etcd }}"
