---
# Every variable is described in meta/argument_specs.yml.
cluster_name: ""
cluster_members: {}
cluster_token: 10000
cluster_arbitrator_address: ""
cluster_locks: true
cluster_quorum_lost: freeze
cluster_fencing: {}
cluster_fence_delay: 10
cluster_fence_passwords: {}
cluster_fence_timeout: 120
cluster_sbd_disks: {}
cluster_sbd_erase: {}
cluster_sbd_watchdog: /dev/watchdog
cluster_sbd_watchdog_module: ""
cluster_sbd_watchdog_timeout: 15
cluster_sbd_msgwait: 30
cluster_start_timeout: 900
cluster_secure_logging: true
