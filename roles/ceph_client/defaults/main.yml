---
# Every variable is described in meta/argument_specs.yml.
ceph_client_monitors: []
ceph_client_fsid: ""
ceph_client_user: libvirt
ceph_client_key: ""
ceph_client_pools: [one]
ceph_client_libvirt_uuid: ""
ceph_client_secure_logging: true
