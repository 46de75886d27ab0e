---
# With SELinux, systemd cannot start a program in the folder of the hooks.
- name: Install the program that removes finished workers, as a hook and for its timer
  b2ct.cloud.node_program:
    name: finished_workers
    dest: "{{ item }}"
    group: oneadmin
    mode: "0750"
  loop: [/var/lib/one/remotes/hooks/b2ct/finished_workers, /usr/local/sbin/b2ct-finished-workers]

- name: Write the units that remove the workers that the hook has missed
  b2ct.cloud.template:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-finished-workers.service, b2ct-finished-workers.timer]
  register: __opennebula_frontend_units

# The timer starts and stops with oned, so neither runs on the standby node of an HA pair.
- name: Start the timer together with oned
  b2ct.cloud.systemd_service:
    name: b2ct-finished-workers.timer
    daemon_reload: "{{ __opennebula_frontend_units is changed }}"
    enabled: true
    state: "{{ opennebula_frontend_active | ternary('started', 'stopped') }}"
  when: not (ansible_check_mode and __opennebula_frontend_units is changed)
