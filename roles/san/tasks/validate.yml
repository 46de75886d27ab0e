---
- name: Require the variables that have no usable default
  ansible.builtin.assert:
    that:
      - san_luns | length > 0
      - san_members | length > 0
      - san_driver != 'gfs2' or san_cluster | length > 0
      - san_transport != 'iscsi' or san_portals | length > 0
    quiet: true
    fail_msg: >-
      Set san_luns and san_members. GFS2 also needs san_cluster, and iSCSI needs san_portals.

- name: Require the package pacemaker
  ansible.builtin.wait_for:
    path: /usr/sbin/cibadmin
    timeout: 3
    msg: The package pacemaker is not installed. Run the role cluster first.
  when: san_driver == 'gfs2' and not ansible_check_mode
