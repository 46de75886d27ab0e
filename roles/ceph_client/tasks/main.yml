---
- name: Gather the needed facts
  ansible.builtin.setup:
    gather_subset: [min]
  when: ansible_facts['os_family'] is not defined

- name: Load the variables of this distribution
  ansible.builtin.include_vars: "{{ ansible_facts['os_family'] }}.yml"

- name: Install the client
  ansible.builtin.import_tasks: install.yml

- name: Write the settings and the key
  ansible.builtin.include_tasks: configure.yml
  when: __ceph_client_ready.rc == 0

- name: Give the key to libvirt
  ansible.builtin.include_tasks: libvirt.yml
  when: __ceph_client_ready.rc == 0
