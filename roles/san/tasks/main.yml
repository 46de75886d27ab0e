---
- name: Check the requirements
  ansible.builtin.import_tasks: validate.yml

- name: Compare the settings with what is deployed
  ansible.builtin.include_tasks: protect.yml

- name: Connect the disks
  ansible.builtin.include_tasks: connect.yml

- name: Rescan disks that have grown in the array
  b2ct.cloud.san_rescan:
    luns: "{{ san_luns }}"
  when: __san_ready

- name: Inspect the disks
  ansible.builtin.include_tasks: inspect.yml
  when: __san_ready

- name: Set up the shared volume group
  ansible.builtin.include_tasks: volume.yml
  when: __san_ready

- name: Mount the file system on all members
  ansible.builtin.include_tasks: mount.yml
  when: san_driver == 'gfs2'
