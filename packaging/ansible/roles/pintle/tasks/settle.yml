---
- name: Let the cluster match the folder, and wait for all members
  ansible.builtin.import_tasks: ask_folder.yml
  vars:
    pintle_arguments: [cert, settle, "{{ pintle_folder_path }}", "--wait={{ pintle_wait }}", "--enable-auth={{ pintle_is_new }}"]
    pintle_changes_cluster: true
    pintle_is_new: >-
      {{ groups.pintle_deployed | map('extract', hostvars) | selectattr('pintle_plan', 'defined')
         | map(attribute='pintle_plan.is_founder') is any }}

- name: Show the changes
  ansible.builtin.debug:
    msg: "{{ pintle_answer.changes }}"
  when: pintle_answer.changes != []
