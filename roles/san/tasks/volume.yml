---
- name: Add the disks to LVM
  ansible.builtin.include_tasks: devices.yml
  when: __san_devices_file | length > 0

- name: Check whether the volume group of the LVM drivers would change
  b2ct.cloud.san_volume:
    volume_group: "{{ san_volume_group }}"
    disks: "{{ __san_seen.devices }}"
    erase: "{{ san_erase }}"
    cluster: ""
  check_mode: true
  changed_when: false  # it only plans
  register: __san_planned
  when: inventory_hostname == __san_first and san_driver == 'lvm' and not ansible_check_mode

# The drivers' lock is needed only for an existing volume group of the LVM drivers: a new one is unused, and lvmlockd protects that of GFS2.
- name: Create or change the volume group
  ansible.builtin.include_tasks: "{{ __san_planned.existed | default(false) | ternary('locked_group.yml', 'group.yml') }}"
  when:
    - inventory_hostname == __san_first
    - __san_planned is skipped or __san_planned.steps | length > 0

# Only the member that extends the volume sees its new size; the others must reload it.
- name: Refresh a volume that has grown
  b2ct.cloud.san_refresh:
    volume_group: "{{ san_volume_group }}"
    name: "{{ san_filesystem }}"
  when: san_driver == 'gfs2'

- name: Grow the file system, and add journals
  b2ct.cloud.san_files:
    volume_group: "{{ san_volume_group }}"
    name: "{{ san_filesystem }}"
    mount: "{{ san_mount }}"
    journals: "{{ san_journals }}"
    journal_size: "{{ san_journal_size }}"
    grown: "{{ __san_made is changed }}"
  when:
    - san_driver == 'gfs2'
    - inventory_hostname == __san_first
