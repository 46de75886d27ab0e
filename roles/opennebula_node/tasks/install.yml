---
- name: Load the variables of this distribution
  ansible.builtin.include_vars: "{{ ansible_facts['os_family'] }}.yml"

- name: Check the settings
  ansible.builtin.import_tasks: validate.yml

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

- name: Install the node's packages
  ansible.builtin.import_tasks: packages.yml
