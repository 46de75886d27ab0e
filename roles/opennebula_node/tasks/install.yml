---
- name: Load the variables of this distribution
  ansible.builtin.include_vars: "{{ ansible_facts['os_family'] }}.yml"

- name: Check the settings
  ansible.builtin.import_tasks: validate.yml

# On new nodes, the opennebula stage has just installed the packages.
- name: Install the node's packages
  ansible.builtin.include_tasks: packages.yml
  when: not __opennebula_node_just_installed | default(false) | bool

- name: Check the release line that was just installed
  ansible.builtin.include_role:
    name: b2ct.cloud.opennebula_repository
    tasks_from: line.yml
  when:
    - __opennebula_node_just_installed | default(false) | bool
    - opennebula_repository_check_line | default(true)
  tags: [check_release_line]
