---
- name: Install libvirt's binding, which reaches the guest agents
  b2ct.cloud.package:
    name: python3-libvirt
    state: present
  when: machine_secrets_hypervisor

- name: Set up the program that brings the secrets
  ansible.builtin.include_role:
    name: b2ct.cloud.companion
  vars:
    companion_name: machine-secrets
    companion_title: Keep secrets in the RAM disks of virtual machines
    companion_secure_logging: "{{ machine_secrets_secure_logging }}"
    companion_settings: "{{ machine_secrets_grants }}"
  when: machine_secrets_grants | length > 0
