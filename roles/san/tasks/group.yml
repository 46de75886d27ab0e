---
- name: Create the volume group and its file system
  b2ct.cloud.san_volume:
    volume_group: "{{ san_volume_group }}"
    disks: "{{ __san_seen.devices }}"
    erase: "{{ san_erase }}"
    cluster: "{{ (san_driver == 'gfs2') | ternary(san_cluster, '') }}"
    name: "{{ (san_driver == 'gfs2') | ternary(san_filesystem, '') }}"
    size: "{{ san_size }}"
    journals: "{{ san_journals }}"
    journal_size: "{{ san_journal_size }}"
  register: __san_made
