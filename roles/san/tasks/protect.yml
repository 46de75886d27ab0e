---
- name: Refuse to unmount or replace a file system that is in use
  b2ct.cloud.deployed:
    san:
      driver: "{{ san_driver }}"
      volume_group: "{{ san_volume_group }}"
      name: "{{ san_filesystem }}"
      mount: "{{ san_mount }}"
  any_errors_fatal: true
