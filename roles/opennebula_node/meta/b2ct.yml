hosts: control  # only its step knows the other hypervisors
includes: [known_hosts, opennebula_repository]
packages: {__opennebula_node_vm_packages: true}
reads: [base_firewall_guest_ports, base_firewall_guest_trunks, hardware_offered_devices, hardware_passthrough,
        opennebula_repository_check_line]
steps:
  peers.yml: [opennebula_node_peers]
  port_settings.yml: [opennebula_node_addresses, opennebula_node_peers, opennebula_node_equipment, opennebula_node_open_ports]
