---
# New and restarted members must have their votes before this one gives up its own.
- name: Wait for the other members
  ansible.builtin.include_tasks: settle.yml
  when: pintle_host.serves

- name: Wait until the member may stop
  ansible.builtin.import_tasks: ask_folder.yml
  vars:
    pintle_arguments: "{{ ['restart', 'begin', pintle_host.name] + pintle_restart_flags }}"

- name: Note whether it serves
  ansible.builtin.set_fact:
    pintle_served: "{{ pintle_answer.serves }}"

- name: Restart it
  ansible.builtin.include_tasks: restart.yml
  vars:
    pintle_serves: "{{ pintle_served }}"

- name: Wait until it serves
  ansible.builtin.import_tasks: ask_folder.yml
  vars:
    pintle_arguments: [restart, end, "{{ pintle_host.name }}", "--wait={{ pintle_wait }}"]
  when: pintle_served
