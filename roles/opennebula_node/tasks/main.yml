---
- name: Read the facts
  ansible.builtin.import_tasks: facts.yml

- name: Refuse to cut off VMs, or to let them bypass the port filter
  ansible.builtin.import_tasks: protect.yml

- name: Check the settings, and install the packages
  ansible.builtin.import_tasks: install.yml

- name: Prepare the folders of the datastores
  ansible.builtin.import_tasks: datastores.yml
  when: __opennebula_node_installed.stat.exists

- name: Set up oneadmin's access
  ansible.builtin.import_tasks: oneadmin.yml

- name: Keep the drivers from guessing the format of a disk
  ansible.builtin.import_tasks: formats.yml

- name: Filter the ports of VMs
  ansible.builtin.include_tasks: port_filter.yml
  when: __opennebula_node_installed.stat.exists

- name: Protect the consoles
  ansible.builtin.include_tasks: consoles.yml
  when: __opennebula_node_installed.stat.exists

- name: Set up libvirt
  ansible.builtin.include_tasks: libvirt.yml
  when: __opennebula_node_installed.stat.exists

- name: Prepare the recovery from host failures
  ansible.builtin.include_tasks: recovery.yml
  when: __opennebula_node_installed.stat.exists and (opennebula_node_hold_volumes or opennebula_node_fence_history)

- name: Set up huge pages and virtual functions
  ansible.builtin.import_tasks: boot_units.yml
