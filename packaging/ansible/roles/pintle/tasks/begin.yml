---
# The first play of a playbook. It stops no member, and puts the hosts into the group pintle_order.
- name: Check the variables
  ansible.builtin.assert:
    that:
      - pintle_program | expanduser is file
      - pintle_members in ['one', 'all']
      - pintle_members == 'all' or pintle_goal == 'return' or not pintle_raise_version | bool
    fail_msg: >-
      Set pintle_program to the file of pintle on this machine, and pintle_members to one or all.
      pintle_raise_version needs all.
    quiet: true

- name: Examine the host
  block:
    - name: Create the directory
      ansible.builtin.file:
        path: "{{ pintle_files }}"
        state: directory
        mode: "0700"

    - name: Create a temporary one, since a check leaves nothing behind
      ansible.builtin.tempfile:
        path: "{{ pintle_directory }}"
        state: directory
      register: pintle_temporary
      when: ansible_check_mode
      check_mode: false
      changed_when: false

    - name: Copy pintle into it
      ansible.builtin.copy:
        src: "{{ pintle_program | expanduser | realpath }}"
        dest: "{{ pintle_tool }}"
        mode: "0755"
      register: pintle_copy
      check_mode: false
      changed_when: pintle_copy is changed and not ansible_check_mode

    - name: Look for a stopped member
      ansible.builtin.import_tasks: plan.yml
      vars:
        pintle_more_flags: [--if-stopped]

    - name: Start it
      ansible.builtin.include_tasks: steps.yml
      when: pintle_plan.steps.restart

    - name: Say that a stopped member cannot be checked
      ansible.builtin.debug:
        msg: A real run starts this member, and checks it then.
      when: ansible_check_mode and pintle_plan.steps.restart

    - name: Check the running member
      ansible.builtin.include_tasks: check.yml
      when: not (ansible_check_mode and pintle_plan.steps.restart)
  always:
    - name: Remove the temporary directory
      ansible.builtin.file:
        path: "{{ pintle_temporary.path }}"
        state: absent
      when: pintle_temporary.path is defined
      check_mode: false
      changed_when: false
