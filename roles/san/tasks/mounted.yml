---
- name: Check whether the shared file system is mounted
  b2ct.cloud.query:
    argv: [findmnt, --types, gfs2, --mountpoint, "{{ san_mount }}"]
  register: __san_mounted
  # 1: it is not.
  failed_when: __san_mounted.rc > 1
  when: san_driver == 'gfs2'

# OpenNebula would write disks below the mount point, which the file system then hides.
- name: Stop on a member that lacks the shared file system
  ansible.builtin.assert:
    that: __san_mounted.rc == 0
    quiet: true
    fail_msg: "{{ san_mount }} is not mounted, and cannot be set up before all members of the cluster answer"
  when: san_driver == 'gfs2'
  tags: [leaves_out]
