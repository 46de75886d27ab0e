---
# The migrated files have new keys, and some of them make a service listen on all addresses.
- name: Check whether OpenNebula is installed
  b2ct.cloud.stat:
    path: /etc/one/oned.conf
  register: __opennebula_frontend_installed

- name: Refuse a datastore location that would abandon existing data
  b2ct.cloud.deployed:
    datastore_location: "{{ opennebula_frontend_settings.DATASTORE_LOCATION | default('') }}"

- name: Tell the handlers that no service runs
  ansible.builtin.set_fact:
    __opennebula_frontend_states: {stdout_lines: []}

- name: Look up the distribution
  ansible.builtin.setup:
    gather_subset: [min]
  when: ansible_facts['os_family'] is not defined

- name: Load the variables of this distribution
  ansible.builtin.include_vars: "{{ ansible_facts['os_family'] }}.yml"

- name: Copy missing package files to the replicated volume
  ansible.builtin.import_tasks: drivers.yml

- name: Set up the guard between the services and oned
  ansible.builtin.import_tasks: guard.yml
  when: __opennebula_frontend_installed.stat.exists

- name: Configure oned
  ansible.builtin.import_tasks: oned.yml

- name: Configure the other services
  ansible.builtin.import_tasks: services.yml
