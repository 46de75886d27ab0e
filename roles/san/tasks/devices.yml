---
- name: Check whether LVM has a devices file
  b2ct.cloud.stat:
    path: "{{ __san_devices_file }}"
  register: __san_list

- name: Read LVM's devices file
  b2ct.cloud.query:
    argv: [lvmdevices]
  register: __san_listed
  when: __san_list.stat.exists

- name: Add the disks to LVM's devices file
  ansible.builtin.command:
    argv: [lvmdevices, --yes, --adddev, "{{ item }}"]
  loop: "{{ __san_seen.devices.values() | list }}"
  changed_when: true  # only for one that is missing
  when:
    - __san_list.stat.exists
    - __san_listed.stdout is not search('DEVNAME=' ~ item | regex_escape ~ '\s')
