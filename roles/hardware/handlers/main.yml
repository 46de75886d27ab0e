---
- name: Apply the rules for vfio's devices
  ansible.builtin.command:
    argv: "{{ item }}"
  loop:
    - [udevadm, control, --reload]
    - [udevadm, trigger, --subsystem-match=vfio]
  changed_when: true  # the rules are new

- name: Forget the unit for PCI devices
  ansible.builtin.systemd_service:
    daemon_reload: true
