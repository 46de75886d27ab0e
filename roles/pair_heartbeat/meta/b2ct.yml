hosts: together
includes: [package_hold]
packages: {__pair_heartbeat_packages: true}
