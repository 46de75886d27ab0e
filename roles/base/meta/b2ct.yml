hosts: alone  # of the groups it reads only its own, and base_updates_groups names the hosts that it asks
includes: [opennebula_repository]
reads: [ansible_port, ansible_user, b2ct_site, groups, batch_users, vm_network_gateway,
        drbd_nodes, pair_heartbeat_links, pair_heartbeat_units, pair_pacemaker_units,
        opennebula_frontend_repository, opennebula_node_repository, opennebula_repository_login,
        opennebula_repository_check_line, opennebula_node_fence_history, opennebula_node_hold_volumes]
steps: {hosts.yml: [base_hosts], ports.yml: [base_firewall_rules], update_window.yml: [base_updates_groups]}
packages:
  __base_packages: true
  __base_updates_packages: base_updates
