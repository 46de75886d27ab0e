---
- name: Configure Heartbeat
  b2ct.cloud.config_file:
    src: etc/ha.d/ha.cf.j2
    dest: /etc/ha.d/ha.cf
    owner: root
    group: root
    mode: "0644"
  when: __pair_heartbeat_installed.stat.exists
  notify: Reload Heartbeat

# Heartbeat would never stop a unit that has left haresources.
- name: Stop the units that no longer fail over
  b2ct.cloud.withdraw:
    pair_units: "{{ pair_heartbeat_units }}"
  tags: [risk_restart]

- name: Configure the services that fail over
  b2ct.cloud.config_file:
    src: etc/ha.d/haresources.j2
    dest: /etc/ha.d/haresources
    owner: root
    group: root
    mode: "0644"
  when: __pair_heartbeat_installed.stat.exists
  notify: Start new services of the group

# no_block, because Heartbeat waits for the peer, which starts at the same time.
- name: Start Heartbeat and enable it at boot
  ansible.builtin.systemd_service:
    name: heartbeat
    enabled: true
    state: started
    no_block: true
    daemon_reload: "{{ __pair_heartbeat_drop_in is changed }}"
  register: __pair_heartbeat_started
  when: __pair_heartbeat_installed.stat.exists

- name: Start the watcher of the VIP and enable it at boot
  b2ct.cloud.systemd_service:
    name: b2ct-ha-vip
    enabled: true
    state: started
  when: not (ansible_check_mode and __pair_heartbeat_drop_in is changed)

- name: Reload Heartbeat now if its configuration changed
  ansible.builtin.meta: flush_handlers

# Later roles, such as that of the database, need to know which node is active.
- name: Wait until one of the nodes runs the group
  ansible.builtin.command:
    argv:
      - bash
      - -c
      - "{{ lookup('ansible.builtin.file', 'group_runs.sh') }}"
      - group_runs
      - "{{ pair_heartbeat_address.split('/')[0] }}"
      - "{{ pair_heartbeat_volumes[0].resource }}"
  register: __pair_heartbeat_group
  until: __pair_heartbeat_group is succeeded
  retries: 90
  delay: 2
  changed_when: false  # read-only
  when: __pair_heartbeat_started is changed and not ansible_check_mode
