hosts: together
packages: {__pair_heartbeat_packages: true}
