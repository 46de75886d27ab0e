---
# The handlers put these files back if a service does not start with the new ones.
- name: Keep the working configuration
  when: not ansible_check_mode
  vars:
    __opennebula_frontend_oned_files:
      - /etc/one/oned.conf
      - /etc/one/monitord.conf
      - /etc/one/{{ __opennebula_frontend_line.scheduler_file }}
      - /etc/systemd/system/opennebula.service.d/b2ct-proxy.conf
    __opennebula_frontend_files: "{{ __opennebula_frontend_listening | map(attribute='file') | list }}"
    __opennebula_frontend_keep: >-
      {{ ['keep', 'opennebula=' ~ __opennebula_frontend_oned_files | join(','), 'opennebula-scheduler=/etc/one/sched.conf']
         + __opennebula_frontend_listening | map(attribute='unit') | zip(__opennebula_frontend_files) | map('join', '=/etc/one/') | list }}
  block:
    - name: Keep the configuration that the services run with
      ansible.builtin.command:
        argv: "{{ ['python3', '-I', '-'] + __opennebula_frontend_keep }}"
        stdin: "{{ lookup('b2ct.cloud.node_script', 'kept_config') }}"
      register: __opennebula_frontend_kept
      changed_when: false  # the copies last only for this run

    - name: Keep the standby node's configuration
      ansible.builtin.command:
        argv: "{{ ['python3', '-I', '-', '--active=' ~ __opennebula_frontend_tokens | to_json] + __opennebula_frontend_keep }}"
        stdin: "{{ lookup('b2ct.cloud.node_script', 'kept_config') }}"
      vars:
        __opennebula_frontend_tokens: >-
          {{ ansible_play_hosts | map('extract', hostvars) | map(attribute='__opennebula_frontend_kept.stdout', default='{}')
             | map('from_json') | combine }}
      changed_when: false  # the copies last only for this run
      when: opennebula_frontend_failover_address | length > 0
