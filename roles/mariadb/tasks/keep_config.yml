---
# The handlers put it back if MariaDB does not start with the new one.
- name: Keep the configuration that MariaDB runs with
  ansible.builtin.command:
    argv: [python3, -I, "-", keep, "{{ __mariadb_service }}={{ __mariadb_configuration }}"]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'kept_config') }}"
  register: __mariadb_kept
  changed_when: false  # the copy lasts only until the restart

- name: Keep the standby node's configuration
  ansible.builtin.command:
    argv: [python3, -I, "-", "--active={{ __mariadb_tokens | to_json }}", keep, "{{ __mariadb_service }}={{ __mariadb_configuration }}"]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'kept_config') }}"
  vars:
    __mariadb_tokens: >-
      {{ ansible_play_hosts | map('extract', hostvars) | map(attribute='__mariadb_kept.stdout', default='{}') | map('from_json') | combine }}
  changed_when: false  # the copy lasts only until the restart
  when: mariadb_failover
