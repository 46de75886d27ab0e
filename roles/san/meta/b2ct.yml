hosts: together
packages:
  __san_packages: true
  __san_multipath_packages: true  # the number of paths is known only on the node
  __san_iscsi_packages: san_transport == 'iscsi'
  __san_gfs2_packages: san_driver == 'gfs2'
