---
# Sets pintle_plan after survey.yml. If one host refuses the folder, no host gets it.
- name: Compare the host with the folder
  ansible.builtin.import_tasks: ask_folder.yml
  any_errors_fatal: true
  vars:
    pintle_arguments: [cert, plan, "{{ pintle_folder_path }}", "{{ pintle_host.name }}", "--overwrite-edits={{ pintle_overwrite_edits | bool }}"]
    pintle_input: "{{ pintle_reply.stdout }}"

- name: Note the changes
  ansible.builtin.set_fact:
    pintle_plan: "{{ pintle_answer }}"
  no_log: true

- name: Show the changes
  ansible.builtin.debug:
    msg: "{{ pintle_plan.changes }}"
  when: pintle_plan.changes != []
  changed_when: ansible_check_mode
