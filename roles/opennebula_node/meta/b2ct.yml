hosts: others
includes: [known_hosts, opennebula_repository]
