---
- name: Check the requirements
  ansible.builtin.import_tasks: validate.yml

- name: Install the EC2 API model, and the library that generates key pairs
  b2ct.cloud.package:
    name: [python3-botocore, python3-cryptography]
    state: present

- name: Set up the gateway
  ansible.builtin.include_role:
    name: b2ct.cloud.companion
  vars:
    companion_name: ec2
    companion_title: EC2 interface of OpenNebula
    companion_secure_logging: "{{ ec2_secure_logging }}"
    companion_settings:
      endpoint: "{{ ec2_endpoint }}"
      owners: "{{ ec2_owners }}"
      objects: "{{ ec2_objects }}"
      secrets: "{{ dict(ec2_users | zip(ec2_users | map('extract', ec2_secrets) | map('string'))) }}"
      passwords: "{{ dict(ec2_users | zip(ec2_users | map('extract', ec2_passwords) | map('string'))) }}"
