---
- name: Set the initiator's name
  b2ct.cloud.config_file:
    src: etc/iscsi/initiatorname.iscsi.j2
    dest: /etc/iscsi/initiatorname.iscsi
    owner: root
    group: root
    mode: "0600"
  when: san_initiator | length > 0
  notify: Restart the initiator

- name: Set CHAP, timeouts and login at boot
  ansible.builtin.lineinfile:
    path: /etc/iscsi/iscsid.conf
    regexp: '^\s*#?\s*{{ item.name | regex_escape }}\s*='
    line: "{{ item.name }} = {{ item.value }}"
    owner: root
    group: root
    mode: "0600"
  loop: "{{ __san_iscsid }}"
  loop_control:
    label: "{{ item.name }}"
  no_log: "{{ san_secure_logging }}"
  when: __san_ready

- name: Restart the initiator now if its name changed
  ansible.builtin.meta: flush_handlers

- name: Log in to the targets
  b2ct.cloud.san_iscsi:
    portals: "{{ san_portals }}"
    targets: "{{ san_targets }}"

# Also with existing sessions: at shutdown the unit logs out, after the services that use the disks have stopped.
- name: Log in at boot
  b2ct.cloud.systemd_service:
    name: "{{ __san_iscsi_service }}"
    enabled: true
    state: started
  when: __san_ready
