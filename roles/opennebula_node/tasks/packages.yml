---
- name: Check whether the package was installed before
  ansible.builtin.stat:
    path: /etc/libvirt/qemu.conf
  register: __opennebula_node_installed

- name: Install the package
  b2ct.cloud.package:
    name: "{{ __opennebula_node_packages }}"
    state: present
  # In check mode on a new machine the repository is not configured yet.
  when: not ansible_check_mode or __opennebula_node_installed.stat.exists

- name: Check whether the package is installed
  ansible.builtin.stat:
    path: /etc/libvirt/qemu.conf
  register: __opennebula_node_installed
