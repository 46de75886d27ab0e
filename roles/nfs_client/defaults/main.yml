---
# Every variable is described in meta/argument_specs.yml.
nfs_client_mounts: []
nfs_client_owner: 9869
nfs_client_timeout: 45
