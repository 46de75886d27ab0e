---
# A datastore's directory may be a symlink to any NFS mount.
- name: Look for NFS mounts
  b2ct.cloud.query:
    argv: [findmnt, --list, --noheadings, --types, "nfs,nfs4"]
  register: __opennebula_node_nfs_mounts
  # 1: there are none. Without --list, findmnt exits with 0 even then.
  failed_when: __opennebula_node_nfs_mounts.rc > 1

- name: Label the datastores, and allow those on NFS
  b2ct.cloud.selinux:
    booleans: "{{ ['virt_use_nfs'] if opennebula_node_nfs or __opennebula_node_nfs_mounts.rc == 0 else [] }}"
    folders: "{{ dict(opennebula_node_datastore_folders | product(['virt_image_t'])) }}"
