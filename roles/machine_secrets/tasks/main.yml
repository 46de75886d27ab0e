---
- name: Require the package opennebula
  ansible.builtin.wait_for:
    path: /etc/one/oned.conf
    timeout: 3
    msg: The package opennebula is not installed. Run the role opennebula_frontend first.
  when: machine_secrets_grants | length > 0 and not ansible_check_mode

- name: Install libvirt's binding, which reaches the guest agents
  b2ct.cloud.package:
    name: python3-libvirt
    state: present
  when: machine_secrets_hypervisor

- name: Set up the program that delivers the secrets
  ansible.builtin.include_role:
    name: b2ct.cloud.companion
  vars:
    companion_name: machine-secrets
    companion_title: Keep secrets in the RAM disks of virtual machines
    companion_secure_logging: "{{ machine_secrets_secure_logging }}"
    companion_settings: "{{ machine_secrets_grants }}"
  when: machine_secrets_grants | length > 0
