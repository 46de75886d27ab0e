hosts: together
includes: [fence, package_hold]
packages: {__pair_heartbeat_packages: true}
steps:
  fencing.yml: [fence_nodes, fence_passwords]
