hosts: together
includes: [dnf_repositories, fence, package_hold]
packages:
  __cluster_packages: true
  __cluster_lock_packages: cluster_locks
  __cluster_sbd_packages: cluster_sbd_disks
