hosts: together
includes: [known_hosts, opennebula_repository]
reads: [fence_nodes]
packages: {nginx: true}
