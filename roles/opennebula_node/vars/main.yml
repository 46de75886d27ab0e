---
__opennebula_node_line: "{{ opennebula_node_version | b2ct.cloud.opennebula_line }}"
__opennebula_node_packages: >-
  {{ __opennebula_node_line.node_packages + ['nftables'] + __opennebula_node_filter + __opennebula_node_selinux_packages
     + (__opennebula_node_nfs_packages if opennebula_node_nfs else []) + (__opennebula_node_lvm_packages if opennebula_node_lvm else []) }}
# The LVM drivers copy an image into its volume without sudo.
__opennebula_node_groups: "{{ ['libvirt', 'kvm'] + (['disk'] if opennebula_node_lvm else []) }}"
__opennebula_node_units: [libvirtd]
# libvirt's modular daemons. virtlogd and virtlockd serve libvirtd, too.
__opennebula_node_daemons: virt(?:interface|network|nodedev|nwfilter|proxy|qemu|secret|storage)d
# Their units that are not masked yet.
__opennebula_node_modular: >-
  {{ __opennebula_node_unit_files.stdout | regex_findall('(?m)^(' ~ __opennebula_node_daemons ~ '\S*)\s+(?!masked)\S') }}
# VMs run as oneadmin, who owns their disks.
__opennebula_node_qemu:
  user: '"oneadmin"'
  group: '"oneadmin"'
  dynamic_ownership: "0"
  migration_port_min: "{{ opennebula_node_migration_ports.first }}"
  migration_port_max: "{{ opennebula_node_migration_ports.last }}"
__opennebula_node_peers: "{{ opennebula_node_peers or query('b2ct.cloud.nodes', 'control', 'hypervisor') }}"
__opennebula_node_frontends: "{{ opennebula_node_frontends or query('b2ct.cloud.nodes', 'control') }}"
__opennebula_node_resolved: >-
  {{ __opennebula_node_lookup.stdout_lines | default([]) | map('split') | map('first') | reject('match', '127[.]|::1$|fe80:') | list }}
__opennebula_node_own_addresses: "{{ __opennebula_node_own.stdout | default('') | split }}"
__opennebula_node_addresses: >-
  {{ opennebula_node_addresses
     or (__opennebula_node_resolved
         + ([] if __opennebula_node_own_addresses | intersect(__opennebula_node_resolved) else __opennebula_node_own_addresses)) | unique | sort }}
__opennebula_node_drops_vlan_tags: >-
  {{ not opennebula_node_may_drop_vlan_tags | bool and hostvars[inventory_hostname]['base_firewall_guest_ports'] | default(none) != [] }}
