hosts: together
reads: [groups, opennebula_frontend_fenced_hosts]
