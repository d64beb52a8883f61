---
# Shows why a command has failed. Its own task would show its input too.
- name: Stop at an error
  ansible.builtin.assert:
    that: pintle_reply.rc | default(1) == 0 or 'verdict' in pintle_answer
    fail_msg: "{{ pintle_finding_lines + pintle_reply.stderr_lines | default([]) or [pintle_reply.msg | default('')] }}"
    quiet: true
