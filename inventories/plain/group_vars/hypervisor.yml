---
opennebula_node_version: "{{ cloud_version }}"
opennebula_node_repository: "{{ cloud_repository }}"
# The role refuses another OpenNebula version than these hosts have.
opennebula_node_frontends: "{{ query('b2ct.cloud.nodes', 'control') }}"
precheck_virtualization: true

base_firewall_bridges: true
base_firewall_guest_bridges: [onebr*]
base_firewall_guest_ports: [one-*]
cloud_hypervisor_addresses: "{{ query('b2ct.cloud.nodes', 'hypervisor') | map('extract', hostvars, 'ansible_host') }}"
cloud_hypervisor_ports:
  - {name: live migration, ports: [49152-49215], sources: "{{ cloud_hypervisor_addresses }}"}
  - {name: consoles, ports: [5900-32767], sources: ["{{ cloud_frontend_address }}"]}
