---
- name: Run the check
  ansible.builtin.import_tasks: ask.yml
  vars:
    pintle_arguments: [takeover, check, "--flags-from=/proc/{{ pintle_plan.process }}", "{{ pintle_endpoints }}"]

- name: Look at its warnings
  ansible.builtin.import_tasks: warnings.yml

- name: Rehearse before the first swap
  when: pintle_plan.is_first_swap and inventory_hostname == groups.pintle_order[0] and not ansible_check_mode
  vars:
    pintle_snapshot: "{{ pintle_files }}/{{ pintle_service }}-before.db"
  block:
    # A snapshot lacks the keys of the v2 API, of which the check has warned.
    - name: Save a snapshot
      ansible.builtin.import_tasks: ask.yml
      vars:
        pintle_arguments: [snapshot, save, "{{ pintle_snapshot }}", --allow-incomplete, "--endpoints={{ pintle_plan.member.endpoints[0] }}"]

    - name: Let the applications write
      ansible.builtin.wait_for:
        timeout: "{{ pintle_rehearsal_seconds }}"

    - name: Replay their writes
      ansible.builtin.import_tasks: ask.yml
      vars:
        pintle_arguments: [takeover, check, "--replay={{ pintle_snapshot }}", "--wal-dir={{ pintle_plan.member.wal_dir }}", "{{ pintle_endpoints }}"]

    - name: Stop unless pintle has reached the same data
      ansible.builtin.assert:
        that: pintle_answer.verdict == 'equal' or (pintle_answer.verdict == 'unknown' and pintle_accept_unproven | bool)
        fail_msg:
          - "{{ 'NOT PROVEN' if pintle_answer.verdict == 'unknown' else 'DIFFERENT' }}: {{ pintle_answer.reason | default('') }}"
          - No member was swapped. To go on after NOT PROVEN, set pintle_accept_unproven=true.
        success_msg: "{{ 'PASSED' if pintle_answer.verdict == 'equal' else 'NOT PROVEN' }}. The snapshot is {{ pintle_snapshot }}."
