---
- name: Load the variables of this distribution
  ansible.builtin.include_vars: "{{ ansible_facts['os_family'] }}.yml"

- name: Check whether this machine of the pair is active
  ansible.builtin.include_tasks: failover.yml
  when: opennebula_frontend_failover_address | length > 0

- name: Check the settings
  ansible.builtin.import_tasks: validate.yml

- name: Set up the repository
  ansible.builtin.include_role:
    name: b2ct.cloud.opennebula_repository
  vars:
    opennebula_repository_url: "{{ opennebula_frontend_repository }}"
    opennebula_repository_gpg_key: "{{ opennebula_frontend_gpg_key }}"
    opennebula_repository_gpg_fingerprint: "{{ opennebula_frontend_gpg_fingerprint }}"
  when: opennebula_frontend_repository | length > 0

- name: Require a repository that was set up by other means
  ansible.builtin.include_role:
    name: b2ct.cloud.opennebula_repository
    tasks_from: available.yml
  when: opennebula_frontend_repository | length == 0 and not ansible_check_mode

- name: Install OpenNebula
  ansible.builtin.import_tasks: packages.yml
