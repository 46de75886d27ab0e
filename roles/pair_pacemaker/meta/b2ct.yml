hosts: together
includes: [fence]
reads: [drbd_deadtime, opennebula_frontend_ignored_transfers, opennebula_frontend_transfer_timeout]
steps:
  fencing.yml: [fence_nodes, fence_passwords]
