---
pintle_files: "{{ pintle_directory }}/pintle-trial"
pintle_tool: "{{ pintle_temporary.path if ansible_check_mode else pintle_files }}/pintle"
pintle_hold_file: /etc/systemd/system/{{ pintle_service | regex_replace('[.]service$') }}.service.d/max-cluster-version.conf

pintle_folder_path: "{{ pintle_folder | expanduser | realpath }}"
pintle_package_path: /var/cache/pintle/pintle.{{ 'rpm' if pintle_package | urlsplit('path') is search('[.]rpm$') else 'deb' }}

# pintle refuses a variable beside its flag, and the host's own variables may select another cluster.
pintle_without_variables: [env, -uETCDCTL_USER, -uETCDCTL_PASSWORD, -uETCDCTL_WRITE_OUT, -uETCDCTL_COMMAND_TIMEOUT, -uETCDCTL_CONTEXT]
pintle_login:
  - --cacert={{ pintle_cacert }}
  - --cert={{ pintle_cert }}
  - --key={{ pintle_key }}
  - --user={{ pintle_user }}
pintle_restart_flags:
  - --wait={{ pintle_wait }}
  - --accept-downtime={{ pintle_accept_downtime | bool }}
pintle_plan_flags: "{{ pintle_restart_flags + ['--service=' ~ pintle_service, '--directory=' ~ pintle_files] }}"
pintle_endpoints: --endpoints={{ pintle_plan.member.endpoints | default([]) | join(',') }}

# The answer to the last question of ask.yml. A prompt for the password can precede it.
pintle_answer: "{{ (['{}'] + pintle_reply.stdout_lines | default([]) | select('match', '[{]') | list) | last | from_json }}"
pintle_findings: "{{ pintle_answer.findings | default([]) | rejectattr('severity', 'eq', 'info') | list }}"
pintle_finding_lines: >-
  {{ pintle_findings | map(attribute='severity') | zip(pintle_findings | map(attribute='text')) | map('join', ': ')
     | zip(pintle_findings | map(attribute='remedy')) | map('select') | map('join', '. Remedy: ') | list }}
