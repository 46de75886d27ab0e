---
# The comparison uses a shell builtin, so the key appears in no process's arguments.
- name: Compare libvirt's secret with the key
  ansible.builtin.command:
    argv:
      - sh
      - -c
      - 'known=$({{ __ceph_client_virsh }} secret-get-value "$0") && [ "$known" = "$(cat "$1")" ]'
      - "{{ ceph_client_libvirt_uuid }}"
      - "{{ __ceph_client_key_file }}"
  register: __ceph_client_compared
  changed_when: __ceph_client_compared.rc != 0
  failed_when: false  # 1: it differs, or is not there
  check_mode: false

- name: Set libvirt's secret
  when: __ceph_client_compared.rc != 0
  block:
    - name: Define the secret
      ansible.builtin.command:
        cmd: "{{ __ceph_client_virsh }} secret-define /dev/stdin"
        stdin: |
          <secret ephemeral="no" private="no">
            <uuid>{{ ceph_client_libvirt_uuid }}</uuid>
            <usage type="ceph"><name>b2ct {{ ceph_client_libvirt_uuid }}</name></usage>
          </secret>
      changed_when: true

    - name: Give the secret its value
      ansible.builtin.command:
        cmd: "{{ __ceph_client_virsh }} secret-set-value {{ ceph_client_libvirt_uuid }} --file {{ __ceph_client_key_file }}"
      changed_when: true
