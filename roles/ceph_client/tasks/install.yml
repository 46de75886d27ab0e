---
# Ceph's programs print a key that they cannot decode.
- name: Check the settings
  ansible.builtin.assert:
    that:
      - ceph_client_monitors | length > 0
      - ceph_client_fsid | length > 0
      - ceph_client_libvirt_uuid | length > 0
      - ceph_client_key is match('A[A-Za-z0-9+/]{37,}={0,2}$')
    fail_msg: The role needs monitors, fsid, the UUID for libvirt, and the key as 'ceph auth get-key' prints it (vault_ceph_key).
    quiet: true

- name: Install Ceph's client and QEMU's driver
  b2ct.cloud.package:
    name: "{{ __ceph_client_packages }}"

- name: Look for oneadmin, libvirt and the client
  ansible.builtin.command:
    argv: [sh, -c, "id oneadmin && command -v virsh && command -v rbd"]
  register: __ceph_client_ready
  changed_when: false  # it only looks
  check_mode: false
  # In check mode on a new machine, nothing has been installed.
  failed_when: __ceph_client_ready.rc != 0 and not ansible_check_mode
