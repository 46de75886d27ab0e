---
- name: Look for the units of huge pages and virtual functions
  ansible.builtin.find:
    paths: /etc/systemd/system
    patterns: [b2ct-hugepages.service, b2ct-virtual-functions.service]
    file_type: any
  register: __opennebula_node_boot_units

- name: Reserve huge pages, or stop doing so
  ansible.builtin.include_tasks: hugepages.yml
  when: opennebula_node_hugepages | length > 0 or __opennebula_node_boot_units.files | selectattr('path', 'search', 'hugepages') | list | length > 0

- name: Create SR-IOV virtual functions, or stop doing so
  ansible.builtin.include_tasks: virtual_functions.yml
  when: >-
    opennebula_node_virtual_functions | length > 0
    or __opennebula_node_boot_units.files | selectattr('path', 'search', 'virtual-functions') | list | length > 0
