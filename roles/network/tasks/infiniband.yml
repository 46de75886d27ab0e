---
- name: Load the driver of IP over InfiniBand
  ansible.builtin.command:
    argv: [modprobe, ib_ipoib]
    creates: /sys/module/ib_ipoib

- name: Wait until udev has named the NICs
  ansible.builtin.command:
    argv: [udevadm, settle]
  changed_when: false # it only waits
