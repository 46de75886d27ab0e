---
- name: Check whether SBD runs
  ansible.builtin.command:
    argv: [systemctl, is-active, sbd]
  register: __cluster_sbd_state
  changed_when: false  # read-only
  failed_when: false  # the refusal below says what to do

# SBD cannot be started separately. Without it, the other members would consider this one fenced while it still runs.
- name: Refuse a member that runs without SBD
  ansible.builtin.assert:
    that: __cluster_sbd_state.stdout == 'active'
    quiet: true
    fail_msg: >-
      SBD is {{ __cluster_sbd_state.stdout }} on {{ inventory_hostname }}: it starts only with Corosync, which was already running. Move the virtual
      machines away and restart the member (systemctl stop pacemaker corosync; systemctl start pacemaker), one after the other; then run this
      again.

- name: Report an SBD that runs with an older configuration
  ansible.builtin.debug:
    msg: >-
      SBD on {{ inventory_hostname }} still uses the former settings of {{ __cluster_sbd_file }}. It reads the file when the member restarts: move the
      virtual machines away, then systemctl stop pacemaker corosync; systemctl start pacemaker.
  when:
    - __cluster_sbd_configuration is changed
    - __cluster_sbd_seen.running
  tags: [note]
