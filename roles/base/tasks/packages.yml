---
- name: Refresh the package lists
  ansible.builtin.apt:
    update_cache: true
    cache_valid_time: "{{ (__base_sources_added is changed) | ternary(0, 86400) }}"
  when: ansible_facts['pkg_mgr'] == 'apt'
  # Updated package lists do not change the machine.
  changed_when: false

- name: Install the packages that this role configures
  b2ct.cloud.package:
    name: "{{ __base_packages + (__base_updates_packages if base_updates else []) }}"
    state: present
  register: __base_installed
  when: not __base_sources_pending

- name: Report what check mode cannot compare
  ansible.builtin.debug:
    msg: Packages or repositories are not ready. Time, ssh, firewall and updates are compared only after they are.
  when: not __base_complete
