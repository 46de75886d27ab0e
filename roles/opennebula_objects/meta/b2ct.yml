hosts: together
reads: [ansible_host, groups, opennebula_frontend_fenced_hosts]
