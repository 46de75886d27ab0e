---
- name: Look for the units of huge pages and virtual functions
  b2ct.cloud.query:
    argv: [ls, /etc/systemd/system]
  register: __opennebula_node_boot_units

- name: Reserve huge pages, or stop doing so
  ansible.builtin.include_tasks: hugepages.yml
  when: opennebula_node_hugepages | length > 0 or 'b2ct-hugepages.service' in __opennebula_node_boot_units.stdout_lines

- name: Create SR-IOV virtual functions, or stop doing so
  ansible.builtin.include_tasks: virtual_functions.yml
  when: opennebula_node_virtual_functions | length > 0 or 'b2ct-virtual-functions.service' in __opennebula_node_boot_units.stdout_lines
