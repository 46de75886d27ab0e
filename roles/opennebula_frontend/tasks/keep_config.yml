---
# The handlers put these files back if a service does not start with the new ones.
- name: Keep the configuration that the services run with
  ansible.builtin.command:
    argv: >-
      {{ ['python3', '-I', '-'] + (['--pair'] if opennebula_frontend_failover_address else [])
         + ['keep', 'opennebula=' ~ __opennebula_frontend_oned_files | join(','), 'opennebula-scheduler=/etc/one/sched.conf']
         + __opennebula_frontend_listening | map(attribute='unit') | zip(__opennebula_frontend_files) | map('join', '=/etc/one/') | list }}
    stdin: "{{ lookup('b2ct.cloud.node_script', 'kept_config') }}"
  vars:
    __opennebula_frontend_oned_files:
      - /etc/one/oned.conf
      - /etc/one/monitord.conf
      - /etc/one/{{ __opennebula_frontend_line.scheduler_file }}
      - /etc/systemd/system/opennebula.service.d/b2ct-proxy.conf
    __opennebula_frontend_files: "{{ __opennebula_frontend_listening | map(attribute='file') | list }}"
  changed_when: false  # the copies last only for this run
  when: not ansible_check_mode
