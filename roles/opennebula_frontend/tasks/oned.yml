---
# Before ansible-core 2.19, no_log would hide a syntax error in the next task.
- name: Check the syntax of oned.conf
  b2ct.cloud.oned_conf:
    path: /etc/one/oned.conf
    settings: {}
  diff: false
  when:
    - __opennebula_frontend_installed.stat.exists
    - ansible_version.full is version('2.19', '<')

- name: Choose the database
  b2ct.cloud.oned_conf:
    path: /etc/one/oned.conf
    settings:
      DB: "{{ lookup('ansible.builtin.vars', '__opennebula_frontend_db_' ~ opennebula_frontend_db_backend) }}"
    replace: [DB]
    owner: root
    group: oneadmin
    mode: "0640"
  when: __opennebula_frontend_installed.stat.exists
  no_log: "{{ opennebula_frontend_secure_logging }}"
  notify: Restart oned

- name: Apply the site's settings
  b2ct.cloud.oned_conf:
    path: /etc/one/oned.conf
    settings: >-
      {{ opennebula_frontend_dummy_drivers | ternary(__opennebula_frontend_dummy_of_line[__opennebula_frontend_line.name] | default({}), {})
         | combine((__opennebula_frontend_url | length > 0) | ternary(__opennebula_frontend_gate_settings, {}))
         | combine(opennebula_frontend_settings, __opennebula_frontend_allow_list.restricted, recursive=true)
         | combine(__opennebula_frontend_own_settings, __opennebula_frontend_guard_settings, recursive=true) }}
    exclusive: true
    owner: root
    group: oneadmin
    mode: "0640"
  when: __opennebula_frontend_installed.stat.exists
  no_log: "{{ opennebula_frontend_secure_logging and opennebula_frontend_secret_settings }}"
  notify: Restart oned

# Since 7.0 the scheduler reads its file in each round.
- name: Apply the scheduler's settings
  b2ct.cloud.oned_conf:
    path: /etc/one/{{ __opennebula_frontend_line.scheduler_file }}
    settings: "{{ opennebula_frontend_scheduler_settings }}"
    exclusive: true
  when: __opennebula_frontend_installed.stat.exists
  notify: Restart opennebula-scheduler

- name: Enable the dummy drivers for testing
  b2ct.cloud.oned_conf:
    path: /etc/one/{{ item.key }}
    settings: "{{ item.value }}"
    owner: root
    group: oneadmin
    mode: "0640"
  loop: "{{ __opennebula_frontend_dummy | dict2items }}"
  loop_control:
    label: "{{ item.key }}"
  when:
    - __opennebula_frontend_installed.stat.exists
    - opennebula_frontend_dummy_drivers
  no_log: "{{ opennebula_frontend_secure_logging and opennebula_frontend_secret_settings }}"
  notify: Restart oned

- name: Set the address that hypervisors send monitoring data to
  b2ct.cloud.oned_conf:
    path: /etc/one/monitord.conf
    settings:
      # The file of 6.10 listens on IPv4 only; those of later releases have this address.
      NETWORK: >-
        {{ {'MONITOR_ADDRESS': opennebula_frontend_address}
           | combine({'ADDRESS': '::'} if ':' in opennebula_frontend_address else {}) }}
    owner: root
    group: oneadmin
    mode: "0640"
  when:
    - __opennebula_frontend_installed.stat.exists
    - opennebula_frontend_address | length > 0
  notify: Restart oned
