---
# A standby node must not keep a configuration that the active one has rejected, or a failover would fail. See the exit codes of "restart".
- name: Check whether another node has restored its former configuration
  ansible.builtin.set_fact:
    __mariadb_rejected: >-
      {{ 3 in ansible_play_hosts_all | map('extract', hostvars) | selectattr('__mariadb_restarted.rc', 'defined')
           | map(attribute='__mariadb_restarted.rc') | list }}

- name: Restore the former configuration then, or else drop its copy
  ansible.builtin.command:
    argv: "{{ ['python3', '-I', '-', __mariadb_rejected | ternary('restore', 'forget')] + [__mariadb_service] }}"
    stdin: "{{ lookup('b2ct.cloud.node_script', 'kept_config') }}"
  changed_when: __mariadb_rejected
  # A node that has failed may not have tried the new configuration.
  when: __mariadb_rejected or ansible_play_hosts | length == ansible_play_hosts_all | length

- name: Refuse a configuration that another node has rejected
  ansible.builtin.fail:
    msg: MariaDB does not start with the new configuration on the active node, so this node has its former one back, too.
  when: __mariadb_rejected
