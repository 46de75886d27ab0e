hosts: control  # only its step knows the other hypervisors
includes: [known_hosts, opennebula_repository]
steps: {peers.yml: [opennebula_node_peers]}
