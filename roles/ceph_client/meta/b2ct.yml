hosts: alone
packages: {__ceph_client_packages: true}
