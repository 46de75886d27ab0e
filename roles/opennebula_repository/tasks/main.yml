---
- name: Load the variables of this distribution
  ansible.builtin.include_vars: "{{ ansible_facts['os_family'] }}.yml"

- name: Check the installed release line
  ansible.builtin.include_tasks: line.yml
  when: opennebula_repository_check_line

- name: Set up the key and the repository
  ansible.builtin.import_tasks: source.yml

- name: Run the tasks of this family of distributions
  ansible.builtin.include_tasks: "{{ item }}"
  with_first_found:
    - files: ["{{ ansible_facts['os_family'] }}.yml"]
      skip: true

- name: Update apt's package lists now
  ansible.builtin.meta: flush_handlers
