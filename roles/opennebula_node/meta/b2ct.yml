hosts: control  # only its step knows the other hypervisors
includes: [known_hosts, opennebula_repository]
reads: [opennebula_repository_check_line]
steps: {peers.yml: [opennebula_node_peers]}
