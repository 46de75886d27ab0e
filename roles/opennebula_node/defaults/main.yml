---
# Every variable is described in meta/argument_specs.yml.
opennebula_node_version: "7.0"
opennebula_node_repository: ""
opennebula_node_gpg_key: https://downloads.opennebula.io/repo/repo2.key
opennebula_node_gpg_fingerprint: 0B2D385C7C9304B11A0367B905A05927906DC27C

opennebula_node_frontends: []
opennebula_node_peers: []
opennebula_node_addresses: []
opennebula_node_dhcp_subnets: []
opennebula_node_isolate_vms: auto
opennebula_node_may_drop_vlan_tags: false
opennebula_node_unfiltered_nics: []
opennebula_node_equipment: []
opennebula_node_closed_subnets: []
opennebula_node_vm_subnets: []
opennebula_node_open_ports:
  - {name: 'DNS, OneGate and Squid', address: nodes, protocol: tcp, ports: [53, 80, 443, 3128]}
  - {name: DNS and NTP, address: nodes, protocol: udp, ports: [53, 123]}

opennebula_node_datastore_folders: [/var/lib/one/datastores]
opennebula_node_datastore_volume: ""
opennebula_node_image_cache: false
opennebula_node_nfs: false
opennebula_node_lvm: false
opennebula_node_hold_volumes: false
opennebula_node_fence_history: false
opennebula_node_apparmor: true
opennebula_node_keep_default_network: false

opennebula_node_emulation: false
opennebula_node_migration_ports: {first: 49152, last: 49215}
opennebula_node_hugepages: []
opennebula_node_virtual_functions: []
opennebula_node_secure_logging: true
