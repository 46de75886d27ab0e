---
- name: Set up the repository
  ansible.builtin.include_role:
    name: b2ct.cloud.opennebula_repository
  vars:
    opennebula_repository_url: "{{ opennebula_node_repository }}"
    opennebula_repository_gpg_key: "{{ opennebula_node_gpg_key }}"
    opennebula_repository_gpg_fingerprint: "{{ opennebula_node_gpg_fingerprint }}"
  when: opennebula_node_repository | length > 0

- name: Require a repository that was set up by other means
  ansible.builtin.include_role:
    name: b2ct.cloud.opennebula_repository
    tasks_from: available.yml
  when: opennebula_node_repository | length == 0 and not ansible_check_mode

- name: Check whether the package was installed before
  b2ct.cloud.stat:
    path: /etc/libvirt/qemu.conf
  register: __opennebula_node_installed_before

# First, because the set-up script of OpenNebula 7.0.1's package needs swtpm-tools without depending on it (issue 7329).
- name: Install the distribution's packages for VMs
  b2ct.cloud.package:
    name: "{{ __opennebula_node_vm_packages }}"
    state: present
  when: not ansible_check_mode or __opennebula_node_installed_before.stat.exists

- name: Install the package
  b2ct.cloud.package:
    name: "{{ __opennebula_node_packages }}"
    state: present
  # In check mode on a new node the repository is not configured yet.
  when: not ansible_check_mode or __opennebula_node_installed_before.stat.exists

- name: Check whether the package is installed
  b2ct.cloud.stat:
    path: /etc/libvirt/qemu.conf
  register: __opennebula_node_installed
