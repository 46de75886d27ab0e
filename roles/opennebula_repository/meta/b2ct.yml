hosts: alone  # it asks the control nodes only to refuse
includes: [dnf_repositories]
reads: [opennebula_frontend_failover_hosts, opennebula_frontend_version, opennebula_node_frontends, opennebula_node_version]
