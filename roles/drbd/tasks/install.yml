---
- name: Install DRBD
  b2ct.cloud.package:
    name: "{{ __drbd_packages }}"
    state: present
    # ELRepo builds for a new minor release of RHEL before the rebuilds have its kernel.
    nobest: true

- name: Allow Pacemaker and the kernel in SELinux to run DRBD's programs
  b2ct.cloud.selinux:
    policies:
      b2ct_drbd: "{{ lookup('ansible.builtin.file', 'b2ct_drbd.cil') }}"

- name: Check whether DRBD is installed
  b2ct.cloud.stat:
    path: /usr/sbin/drbdadm
  register: __drbd_installed

# DRBD's programs choose their version by the loaded module.
- name: Load the module at boot
  b2ct.cloud.copy:
    content: "drbd\n"
    dest: /etc/modules-load.d/b2ct-drbd.conf
    owner: root
    group: root
    mode: "0644"

# On an older minor release, the module's package brings a newer kernel along.
- name: Look for the module of the running kernel
  ansible.builtin.command:
    argv: [modprobe, --show-depends, drbd]
    creates: /sys/module/drbd
  register: __drbd_module
  changed_when: false  # read-only
  failed_when: false  # the next task reports the error
  when: not ansible_check_mode

- name: Refuse a kernel without the module
  ansible.builtin.fail:
    msg: >-
      The running kernel {{ ansible_facts['kernel'] }} has no DRBD module. If DRBD's package has installed a newer kernel, reboot this node
      and run the stage again. Otherwise see docs/core/operate-the-site.md, A new kernel lacks a module.
  when: __drbd_module.rc | default(0) != 0

# With Secure Boot this fails until the module's key is enrolled; the next run must try again.
- name: Load the module now
  ansible.builtin.command:
    argv: [modprobe, drbd]
    creates: /sys/module/drbd
  when: not ansible_check_mode
