---
# Ceph's programs print a key that they cannot decode.
- name: Check the settings
  ansible.builtin.assert:
    that:
      - ceph_client_monitors | length > 0
      - ceph_client_fsid | length > 0
      - ceph_client_libvirt_uuid | length > 0
      - ceph_client_key is match('A[A-Za-z0-9+/]{37,}={0,2}$')
    fail_msg: >-
      Set ceph_client_monitors, ceph_client_fsid, ceph_client_libvirt_uuid, and in ceph_client_key
      the key as 'ceph auth get-key' prints it (vault_ceph_key).
    quiet: true

- name: Require libvirt
  ansible.builtin.wait_for:
    path: /usr/bin/virsh
    timeout: 3
    msg: The package opennebula-node-kvm is not installed. Run the role opennebula_node first.
  when: not ansible_check_mode

- name: Install Ceph's client and QEMU's driver
  b2ct.cloud.package:
    name: "{{ __ceph_client_packages }}"

- name: Look for oneadmin, libvirt and the client
  b2ct.cloud.query:
    argv: [sh, -c, "id oneadmin && command -v virsh && command -v rbd"]
  register: __ceph_client_ready
  # In check mode on a new node, nothing has been installed.
  failed_when: __ceph_client_ready.rc != 0 and not ansible_check_mode
