---
- name: Install the program that hands workers to the scheduler
  b2ct.cloud.node_program:
    name: dispatcher
    dest: /usr/local/sbin/b2ct-dispatcher
    group: oneadmin
    mode: "0750"
  notify: Restart the dispatcher

- name: Write its unit
  b2ct.cloud.config_file:
    src: etc/systemd/system/b2ct-dispatcher.service.j2
    dest: /etc/systemd/system/b2ct-dispatcher.service
    owner: root
    group: root
    mode: "0644"
  register: __opennebula_frontend_dispatcher
  notify: Restart the dispatcher

# The dispatcher starts and stops with oned, so neither runs on the standby node of an HA pair.
- name: Start the dispatcher together with oned
  b2ct.cloud.systemd_service:
    name: b2ct-dispatcher.service
    daemon_reload: "{{ __opennebula_frontend_dispatcher is changed }}"
    enabled: true
    state: "{{ opennebula_frontend_active | ternary('started', 'stopped') }}"
  when: not (ansible_check_mode and __opennebula_frontend_dispatcher is changed)
