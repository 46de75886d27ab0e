---
- name: Load the variables of this distribution
  ansible.builtin.include_vars: "{{ lookup('ansible.builtin.first_found', files) }}"
  vars:
    files:
      files:
        - "{{ ansible_facts['os_family'] }}_{{ ansible_facts['distribution_major_version'] }}.yml"
        - "{{ ansible_facts['os_family'] }}.yml"
      paths: ["{{ role_path }}/vars"]
