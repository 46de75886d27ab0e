---
- name: Install ping, with which the hook checks its own network
  b2ct.cloud.package:
    name: "{{ __opennebula_frontend_ping }}"
    state: present

- name: Let the hook use ping
  ansible.builtin.import_tasks: ping.yml

- name: Install the hook for failed hosts
  b2ct.cloud.node_program:
    name: host_failure
    dest: /var/lib/one/remotes/hooks/b2ct/host_failure
    group: oneadmin
    mode: "0750"

- name: Allow the hook to fence hosts
  b2ct.cloud.template:
    src: etc/sudoers.d/b2ct_fence.j2
    # Underscore in the name, because b2ct-* is reserved for the admins' sudoers files.
    dest: /etc/sudoers.d/b2ct_fence
    owner: root
    group: root
    mode: "0440"
    validate: visudo -cf %s
  when: opennebula_frontend_fenced_hosts | length > 0

- name: Create the folder of b2ct's settings
  b2ct.cloud.file:
    path: /etc/b2ct
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: List the hosts that the front-end recovers
  b2ct.cloud.copy:
    content: |
      {{ {'fenced': opennebula_frontend_fenced_hosts, 'cluster': opennebula_frontend_cluster_hosts, 'lvm': opennebula_frontend_lvm_hosts} | to_json }}
    dest: /etc/b2ct/host-failure.json
    owner: root
    group: root
    mode: "0644"

- name: Install the program that finishes the recovery of hosts
  b2ct.cloud.node_program:
    name: host_recovery
    dest: /usr/local/sbin/b2ct-host-recovery
    group: oneadmin
    mode: "0750"

- name: Write the service and timer for host recovery
  b2ct.cloud.template:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-host-recovery.service, b2ct-host-recovery.timer]
  register: __opennebula_frontend_recovery

# oned starts and stops the timer, so it follows a failover.
- name: Start the recovery timer together with oned
  b2ct.cloud.systemd_service:
    name: b2ct-host-recovery.timer
    daemon_reload: "{{ __opennebula_frontend_recovery is changed }}"
    enabled: true
    state: "{{ opennebula_frontend_active | ternary('started', 'stopped') }}"
  when: not (ansible_check_mode and __opennebula_frontend_recovery is changed)
