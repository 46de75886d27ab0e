---
- name: Gather the needed facts
  ansible.builtin.setup:
    gather_subset: [min]
  when: ansible_facts['os_family'] is not defined

- name: Load the variables of this system
  ansible.builtin.include_vars:
    file: "{{ lookup('ansible.builtin.first_found', __squid_files) }}"
  vars:
    __squid_files:
      files:
        - "{{ ansible_facts['os_family'] }}_{{ ansible_facts['distribution_major_version'] }}.yml"
        - "{{ ansible_facts['os_family'] }}.yml"
      paths: ["{{ role_path }}/vars"]

- name: Refuse a flavour that this system does not have
  ansible.builtin.assert:
    that: squid_flavour in __squid_flavours
    quiet: true
    fail_msg: >-
      {{ squid_flavour }} squid is not packaged for {{ ansible_facts['distribution'] }};
      choose {{ __squid_flavours | join(' or ') }} (squid_flavour, or squid: flavour: in site.yml)
